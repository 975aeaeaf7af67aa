//! Checks the parts of `docs/interface/released` that need a Docker Engine or the package.
//! `agent/swarmer/tests/program/interface.rs` checks the others.
//!
//! A response has all its fields only if the cluster has the right data, and starting a cluster takes most of a test's
//! time. Each topic is therefore checked by the test of the stored cluster that has its data.

mod answers;
pub(super) mod graphs;
pub(super) mod history;
mod package;
pub(super) mod projects;
pub(super) mod site;
pub(super) mod stacks;
pub(super) mod teams;
pub(super) mod variables;

// The record is shared with the CLI's tests, which use the other readers.
#[allow(dead_code)]
#[path = "../../../../../agent/swarmer/tests/program/interface/readers.rs"]
mod readers;
#[path = "../../../../../agent/swarmer/tests/program/interface/released.rs"]
mod released;
