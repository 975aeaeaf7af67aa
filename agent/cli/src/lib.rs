//! The operator's commands, their API client, the setup of hosts over SSH, and rolling upgrades.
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
pub mod terminal;
pub mod text_file;
mod upgrade;
mod web_ui;

pub use setup::restore;
