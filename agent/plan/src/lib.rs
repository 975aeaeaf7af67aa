//! The decisions of each feature, as pure functions. They take the current state, observations and the time, and return
//! the steps to perform. The crates `swarmer-node` and `swarmer-cluster` make the observations and carry out the steps,
//! usually in a module of the same name.
//!
//! Most modules cover one feature, such as [`membership`], [`leases`], [`deploys`], [`volumes`], [`swarm`] and
//! [`proxy`]. They build on [`spec`], which reads Swarm's objects and Swarmer's labels.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[cfg(test)]
mod state_tests;

pub mod access;
pub mod alerts;
pub mod audit;
pub mod build_memory;
pub mod daemon_json;
pub mod deploys;
pub mod disk_limits;
pub mod disks;
pub mod facts;
pub mod floating_ip;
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
pub mod outbound;
pub mod planner;
pub mod policy;
pub mod problem_code;
pub mod proxy;
pub mod recovery;
pub mod registry;
pub mod restore;
pub mod risks;
pub mod services;
pub mod site;
pub mod spec;
pub mod stacks;
pub mod stats;
pub mod storage;
pub mod support;
pub mod swarm;
pub mod upgrade;
pub mod versions;
pub mod volumes;
pub mod write_access;
