//! The program `swarmer`: the command line, and the commands that need a Linux host or the agent's code.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod commands;
mod console;
mod demo;
mod esp_probe;
mod host;
mod systemd;

fn main() -> std::process::ExitCode {
    commands::main()
}
