//! What the agent has to do with its machine: its log, its service manager, and its shutdown.

pub(crate) mod boot_status;
pub mod image;
pub mod log;
pub mod package;
pub(crate) mod stop;
pub(crate) mod systemd;
