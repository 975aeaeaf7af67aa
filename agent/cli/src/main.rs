//! The program `swarmer`.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod client;
mod commands;
mod console;
mod demo;
mod esp_probe;
mod failure;
mod host;
mod hosts;
mod setup;
mod systemd;
mod terminal;
mod text_file;
mod upgrade;
mod web_ui;

fn main() -> std::process::ExitCode {
    commands::main()
}
