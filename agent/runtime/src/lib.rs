//! The infrastructure that the agent, the reverse proxy and the command line share.
//!
//! * [`task`]: named tasks, background loops, shutdown and the clock.
//! * [`disk`]: the data directory and atomic file writes.
//! * [`pki`]: tokens, keys, certificates and TLS configurations.
//! * [`rpc`]: calls and streams between agents.
//! * [`http_client`]: the HTTP client.
//! * [`subprocess`]: other programs, with a time limit.
//! * [`metrics`] and [`notify`]: Prometheus metrics and systemd notifications.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[cfg(any(test, feature = "test-support"))]
pub mod test_fuzz;

pub mod disk;
pub mod http_client;
pub mod machine;
pub mod metrics;
pub mod nat;
#[cfg(target_os = "linux")]
pub mod notify;
pub mod pki;
pub mod retry_after;
pub mod rpc;
pub mod site;
pub mod subprocess;
pub mod task;
pub mod task_network;
