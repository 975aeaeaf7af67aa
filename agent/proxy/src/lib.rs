//! The way in from outside, a process of its own with no right but ports below 1024: it terminates HTTPS
//! and sends each request to a task of the service that its name belongs to. The agent on the same node
//! tells it names, tasks and certificates over a unix socket; without the agent it goes on with what it has.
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
