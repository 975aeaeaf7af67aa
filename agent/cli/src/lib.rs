//! The operator's side of the `swarmer` command line.
//!
//! [`commands`] implements the commands, [`client`] calls the cluster's API, and [`terminal`] prints the output.
//! [`hosts`] decides how to set up hosts, and `setup` changes them, locally or over SSH. `upgrade` runs rolling
//! upgrades.
//!
//! This crate builds without the agent.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod client;
pub mod commands;
pub mod failure;
pub mod hosts;
mod os;
mod packages;
mod setup;
mod site_file;
pub mod terminal;
pub mod text_file;
mod upgrade;
mod web_ui;

pub use setup::restore;
