//! The agent's HTTP server, and Consul's API with its texts (<https://developer.hashicorp.com/consul/api-docs>).
//! This crate is optimized for speed. `swarmer_node::http` adds the endpoints of the agent's features.
//!
//! Default and consistent reads are linearizable, and only `?stale` and `?cached` are answered from this node's
//! copy (R6). A worker forwards to a server what it cannot answer itself. Operators' endpoints are never served on
//! plain HTTP or to another node (T6). No request can cause a panic.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod base;
pub mod consul;
pub mod endpoint;
pub mod router;
pub mod server;
