//! The cluster of agents: Raft, the replicated store, leases, membership and recovery. This crate has no Docker
//! client.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod audit;
mod encoding;
pub mod leases;
pub mod local_node;
pub mod local_services;
pub mod membership;
pub mod peers;
pub mod raft;
pub mod recovery;
pub mod store;
pub mod upgrade;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
