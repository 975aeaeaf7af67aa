//! Clusters whose nodes have Docker Engines, in network namespaces.

mod attacks;
mod consul_contract;
mod docker_tls_port;
mod failing_services;
pub(crate) mod jobs;
mod lab;
pub(crate) mod new_address;
mod orderly_stops;
pub(crate) mod proxy;
pub(crate) mod recovery;
mod registrator;
pub(crate) mod releases;
pub(crate) mod replacement;
pub(crate) mod replication;
mod restricted_tokens;
mod secret_masking;
mod servers_leave;
mod silent_nodes;
pub(crate) mod stacks;
mod start_guard;
mod swarm;
mod swarm_networks;
pub(crate) mod swarm_recovery;
pub(crate) mod ui;
pub(crate) mod up;
pub(crate) mod upgrade;
pub(crate) mod volumes;
