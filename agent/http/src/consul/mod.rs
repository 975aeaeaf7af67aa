//! Consul's HTTP API, including its error texts (<https://developer.hashicorp.com/consul/api-docs>).

pub mod agent_checks;
pub mod agent_info;
pub mod agent_services;
pub mod autopilot;
pub(crate) mod catalog;
mod check_input;
mod filter;
pub mod health;
pub(crate) mod kv;
pub(crate) mod left_out;
pub mod machine;
mod probe_input;
pub(crate) mod queries;
pub mod register;
mod registration_limits;
mod service_input;
pub(crate) mod session;
pub mod status;
pub(crate) mod txn;
pub(crate) mod user_events;
mod views;
