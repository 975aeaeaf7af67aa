//! The commands that operate on deployed services by name, on whichever node their tasks run.

mod archive;
mod attach;
pub(crate) mod cp;
pub(crate) mod exec;
mod log_streams;
pub(crate) mod logs;
pub(crate) mod port_forward;
pub(crate) mod restart;
pub(crate) mod run;
mod runner;
mod services;
mod session;
pub(crate) mod stop;
mod transfer;
