//! The audit log: who has requested which change through the HTTP API, the Docker API or the registry.
//!
//! A node collects entries in its [`Backlog`] and stores them in Raft afterwards, so no request waits for the
//! log. Each [`Class`] of entries has its own space, so a flood of one class removes no entry of another.

mod backlog;
mod class;
pub mod docker_names;
pub mod docker_requests;
mod entry;
pub mod storage;
#[cfg(test)]
mod tests;

pub use backlog::Backlog;
pub use class::{Class, Kind, is_read};
pub use entry::{Actor, ActorRole, Entry, Interface, deploy_author, without_secrets};
