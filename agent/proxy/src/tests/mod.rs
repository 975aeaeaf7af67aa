//! Tests that send real requests through a proxy in this process. They need neither Docker nor root.

mod downloads;
mod harness;
mod labels;
mod messages;
mod nodes;
mod protocols;
mod restarts;
mod reuse;
mod timeouts;
mod tls_termination;
mod traffic;
