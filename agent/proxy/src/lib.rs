//! The HTTPS reverse proxy. It terminates TLS and forwards each request to a task of the service that has
//! the requested host name.
//!
//! The reverse proxy runs as a separate, unprivileged process, whose only privilege is to bind ports below
//! 1024. The agent on the same node sends it host names, tasks and certificates over a Unix socket. While the
//! agent is down, the reverse proxy keeps serving with the last configuration that it received.
//!
//! ```text
//! browser ──► listeners ──► web ──► upstream ──► a task on this node's bridge
//!                                         └────► peers ──TLS──► peer_server of another node ──► its task
//! ```
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod access_log;
mod agent;
mod basic_auth;
mod certificates;
mod fd_store;
mod headers;
mod idle_timeout;
mod listeners;
mod load_balancing;
mod metrics;
mod peer_server;
mod peers;
mod pool;
mod proxy_protocol;
mod reply;
mod retry;
mod routing_table;
mod run;
mod stream;
mod upstream;
mod web;

pub use run::{ProxyError, SOCKET, run};
