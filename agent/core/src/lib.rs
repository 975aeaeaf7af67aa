//! Swarmer's data model, replicated state and configuration, on which the other crates build.
//!
//! * [`model`]: IDs, the rows of the replicated state, and the Raft commands that change them.
//! * [`state`]: the state machine that applies committed Raft commands.
//! * [`config`]: the parsers and JSON Schemas of `swarmer.yaml` and `servers.yml`.
//! * [`cloud_init`]: the cloud-init data for the machines of `servers.yml`.
//! * [`paths`]: file paths as text.
//! * [`proxy`]: the types that the agent shares with the reverse proxy process.
//!
//! The crate does no IO, reads no clock and uses no randomness. Callers pass in times and random values.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod cloud_init;
pub mod config;
pub mod model;
pub mod paths;
pub mod proxy;
pub mod state;
