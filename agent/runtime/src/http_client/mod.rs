//! The shared HTTP/1 client.
//!
//! [`HttpClient`] sends requests to URLs, such as cloud APIs and health checks, with reqwest. [`AgentClient`] calls
//! Swarmer's own agents with hyper, also over a Unix socket. The registry's frontend streams over persistent
//! connections, which it opens with [`tcp`] and [`handshake`].
//!
//! Every request has a deadline. Proxies are used only where the caller asks for them.

mod agent;
mod answer;
mod client;
mod connect;
mod error;
mod proxy;
mod target;
#[cfg(test)]
mod tests;
mod url;

pub use agent::{AgentClient, NO_DOCKER_CODE, Request};
pub use answer::Answer;
pub use client::HttpClient;
pub use connect::{AddressFilter, handshake, host_authorities, tcp};
pub use error::{Cause, ClientError, Failed, HttpError};
pub use proxy::Proxies;
pub use reqwest::Body;
pub use target::{Target, TargetError, host_and_port};
pub use url::{escape, escape_path, unescape};

/// Where the agent's plain HTTP API is by default.
pub const DEFAULT_HTTP: &str = "127.0.0.1:8500";
