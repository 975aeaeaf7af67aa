//! The agent's HTTP server, and Consul's API (<https://developer.hashicorp.com/consul/api-docs>). This crate is
//! optimized for speed. `swarmer_node::http` adds the endpoints of the agent's features.
//!
//! * [`server`]: the listeners, which identify each caller.
//! * [`router`] and [`endpoint`]: the routes, and the checks that a request passes before its handler.
//! * [`consul`]: the handlers of Consul's API.
//! * [`base`]: what all handlers use, such as requests, replies and blocking queries.
//!
//! Default and consistent reads are linearizable. Only `?stale` and `?cached` are answered from this node's copy of the
//! state without that guarantee (R6). A worker forwards the requests that it cannot answer to a server. Operators'
//! endpoints are never served on plain HTTP or to another node (T6). No request can cause a panic.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod base;
pub mod consul;
pub mod endpoint;
pub mod router;
pub mod server;
