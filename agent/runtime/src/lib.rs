//! What every part of the agent runs on: tasks and the clock, the data directory, keys and TLS, RPC,
//! the HTTP client, metrics, and the service manager's socket.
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
pub mod rpc;
pub mod task;
pub mod task_network;
