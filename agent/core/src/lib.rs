//! What a cluster is: its model, its replicated state and its configuration.
//!
//! No IO, no clock, no randomness: time and random values arrive as arguments.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod cloud_init;
pub mod config;
pub mod model;
pub mod proxy;
pub mod state;
