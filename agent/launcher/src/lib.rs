//! Clusters on one machine, for the demo and the test harness. Nodes run either on loopback addresses, or on
//! machines that consist of Linux namespaces and have a Docker Engine each.
//!
//! The modules [`machine`], [`namespaces`], [`switch`] and [`services`] provide the shell scripts and commands for such
//! machines. The caller runs them, because a test's processes must die with the test, whereas a demo's processes
//! outlive the command that starts them.
//!
//! This crate does not depend on the agent's crates, because every test program links it.

mod address;
pub mod machine;
pub mod namespaces;
mod process;
pub mod services;
mod settings;
pub mod switch;

pub use address::{Block, Ports};
pub use process::{log_to, mortal, tail};
pub use settings::{Role, Settings};
