//! What a cluster is and what is to be done: pure functions over plain data.
//!
//! No IO, no clock, no randomness: time and random values arrive as arguments. `plan::X` decides
//! what `X` in the crate `swarmer-node` carries out.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod cloud_init;
pub mod config;
pub mod model;
pub mod plan;
pub mod proxy;
pub mod state;
