//! The agent of one node. [`boot::run`] starts everything; `docs/internals/architecture.md` is the map.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod alerts;
pub mod boot;
mod build_memory;
pub mod deploys;
mod disks;
pub mod docker;
mod exits;
pub mod firewall;
pub mod http;
mod jobs;
mod losses;
pub mod machine;
pub mod node_checks;
pub mod offsite;
mod operations;
pub mod proxy;
pub mod public_zone;
pub mod registry;
pub mod restore;
pub mod rpc_server;
mod service_health;
pub mod services;
mod stats;
pub mod swarm;
pub mod volumes;

#[cfg(test)]
mod test_format_1;
