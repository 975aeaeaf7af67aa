//! Joins the agents into a cluster, and replicates the cluster's state with Raft. This crate has no Docker client.
//!
//! * [`raft`]: the Raft log, snapshots, elections and the state machine.
//! * [`store`]: this node's copy of the state, through which the agent reads, watches and writes.
//! * [`peers`]: RPC between agents.
//! * [`membership`]: bootstrapping, joining and leaving a cluster, and certificates and tokens.
//! * [`leases`]: detecting unreachable nodes, choosing the Raft voters, and expiring sessions.
//! * [`recovery`]: recovering from a lost quorum, and detecting servers whose disks were rolled back.
//! * [`snapshot_restore`]: replicating the snapshot of `swarmer snapshot restore`.
//! * [`upgrade`]: the state of rolling upgrades, and which versions may join.
//! * [`local_node`] and [`local_services`]: this node's identity, and its services and health checks.
//! * [`audit`]: the audit log.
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
pub mod snapshot_restore;
pub mod store;
pub mod upgrade;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
