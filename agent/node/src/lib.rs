//! The agent of one node: its startup, and the features that it runs on top of the cluster.
//!
//! [`boot::run`] starts all components. [`docker`] is the client for the Docker Engine, and [`http`] and [`rpc_server`]
//! answer clients and other agents. Most other modules, such as [`deploys`], [`volumes`], [`swarm`], [`registry`] and
//! [`proxy`], carry out the decisions of the module with the same name in `swarmer-plan`.
//! `docs/internals/architecture.md` lists the features.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod alerts;
pub mod boot;
mod build_memory;
pub mod deploys;
mod disks;
pub mod docker;
mod exits;
pub mod firewall;
pub mod floating_ip;
pub mod http;
mod jobs;
mod losses;
pub mod machine;
pub mod node_checks;
pub mod offsite;
mod operations;
mod outbound;
mod previews;
pub mod proxy;
pub mod public_zone;
pub mod registry;
pub mod restore;
pub mod rpc_server;
mod service_health;
pub mod services;
pub mod site;
mod stats;
pub mod swarm;
pub mod volumes;

#[cfg(test)]
mod test_format_1;
