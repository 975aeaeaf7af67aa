//! The program `swarmer`: the command line, and the commands that need a Linux host or the agent's code.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod commands;
#[cfg(target_os = "linux")]
mod console;
#[cfg(target_os = "linux")]
mod demo;
#[cfg(target_os = "linux")]
mod esp_probe;
#[cfg(target_os = "linux")]
mod floating_ip;
#[cfg(target_os = "linux")]
mod host;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(target_os = "linux")]
mod replication;
#[cfg(target_os = "linux")]
mod restore;
#[cfg(target_os = "linux")]
mod service;
#[cfg(target_os = "linux")]
mod systemd;
#[cfg(target_os = "linux")]
mod units;

fn main() -> std::process::ExitCode {
    commands::main()
}
