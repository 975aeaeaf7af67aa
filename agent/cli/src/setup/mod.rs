//! Sets up hosts as nodes, and removes them again: `init`, `members add`, `join`, `restore` and `uninstall`.
//!
//! Each command opens a root shell on its hosts, copies the program there, and runs `swarmer host`.
//! `crate::hosts` makes the decisions. Nothing changes until all hosts have passed the checks.

pub(crate) mod add;
mod encryption;
mod host;
pub(crate) mod init;
mod last_containers;
mod network;
mod operator;
mod options;
mod outbound;
mod plan;
mod program;
mod proof;
mod report;
pub mod restore;
mod shell;
mod ssh;
pub(crate) mod ssh_login;
pub(crate) mod uninstall;
mod wait;
