//! The composition root: builds every part of the agent, hands each what it needs, and stops them.
//!
//! Start reading at [`run`]; `agent.rs` starts what works without a cluster, `join.rs` gets this
//! node into one, `member.rs` starts the rest. Every port is bound before the node shows itself to
//! others. If a critical task ends early, the agent stops, and its last log line names that task.

mod address;
mod agent;
mod alert_setup;
mod bridges;
mod check;
mod disk_setup;
mod dns_config;
mod docker_setup;
mod error;
mod firewall_setup;
mod first_server;
mod image_handover;
mod join;
mod join_token;
mod listeners;
mod local_node;
mod member;
mod offsite_setup;
mod raft_setup;
mod recovery_setup;
mod registry_setup;
pub mod run;
mod stats_setup;
mod stopping_containers;
mod termination;
mod volume_setup;

pub(crate) use address::host_addresses;
pub(crate) use agent::SOCKET;
pub use check::check;
pub use error::AgentError;
pub(crate) use local_node::load as load_node;
pub use run::{End, run};
