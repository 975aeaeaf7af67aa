//! Decisions as pure functions: the present state, observations and the time go in, steps come out.
//! The crates `swarmer-node` and `swarmer-cluster` observe and carry out the steps, in the module of the same name.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[cfg(test)]
mod state_tests;

pub mod access;
pub mod alerts;
pub mod audit;
pub mod build_memory;
pub mod codes;
pub mod daemon_json;
pub mod deploys;
pub mod disk_limits;
pub mod disks;
pub mod health;
pub mod image_copies;
pub mod jobs;
pub mod leases;
pub mod losses;
pub mod membership;
pub mod network;
pub mod node_checks;
pub mod offsite;
pub mod operations;
pub mod policy;
pub mod proxy;
pub mod recovery;
pub mod registry;
pub mod restore;
pub mod services;
pub mod spec;
pub mod stacks;
pub mod stats;
pub mod swarm;
pub mod upgrade;
pub mod volumes;
pub mod write_access;
