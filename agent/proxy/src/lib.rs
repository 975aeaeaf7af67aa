//! The HTTPS reverse proxy. It terminates TLS and forwards each request to a task of the service that has
//! the requested host name.
//!
//! The reverse proxy runs as a separate, unprivileged process, whose only privilege is to bind ports below
//! 1024. The agent on the same node sends it host names, tasks and certificates over a Unix socket. While the
//! agent is down, the reverse proxy keeps serving with the last configuration that it received.
//!
//! [`run`] starts the process, `agent` receives the configuration, `web` routes each request and checks its access, and
//! `forward` sends the request to a task.
//!
//! ```text
//! browser ──► listeners ──► web ──► upstream ──► a task on this node's bridge
//!                                         └────► peers ──TLS──► peer_server of another node ──► its task
//! ```
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod access_log;
mod acme_challenge;
mod agent;
mod backend_connection;
mod basic_auth;
mod batched_tls;
mod certificates;
mod client_connection;
mod compression;
mod fd_store;
mod forward;
mod forward_auth;
mod forwarded_proto;
mod headers;
mod health;
mod idle_timeout;
mod listeners;
mod load_balancing;
mod metrics;
mod path;
mod peer_server;
mod peers;
mod plain_http;
mod pool;
mod protocol_detection;
mod proxy_protocol;
mod relay;
mod reply;
mod request_body;
mod response_body;
mod retry;
mod routing_table;
pub mod run;
mod sticky;
mod stream;
#[cfg(test)]
mod tests;
mod traffic;
mod traffic_window;
mod upstream;
mod web;
mod workers;

pub use run::{ProxyError, run};
