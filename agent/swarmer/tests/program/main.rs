//! Tests of the built program and of the source tree. They are one test program, because each one is linked.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cloud_init;
mod command_line;
mod demo;
mod demo_cluster;
mod docs;
mod hostile_worker;
mod interface;
mod links;
mod structure;
mod units;
