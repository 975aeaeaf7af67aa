//! An operator who is logged in to a cluster with [`super::Guest`]s, on an ordinary machine.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};

use crate::lab::{Lab, Machine};
use crate::{binary, process};

#[derive(Debug)]
pub struct Operator(Arc<Machine>);

impl Operator {
    pub fn log_in(lab: &Lab, server: IpAddr, token: &str) -> Result<Self> {
        let this = Self(lab.machine("operator")?);
        std::fs::create_dir(this.project())?;
        let mut login = this.0.command(binary::swarmer()?);
        login.args(["login", &server.to_string()]);
        process::run(login.env("SWARMER_TOKEN", token))?;
        Ok(this)
    }

    pub fn machine(&self) -> &Machine {
        &self.0
    }

    /// The directory in which the operator's commands run.
    pub fn project(&self) -> PathBuf {
        self.0.folder().join("shop")
    }

    /// `swarmer` with the words of this line.
    pub fn command(&self, line: &str) -> Result<Command> {
        let mut command = self.0.command("env");
        command
            .arg("-C")
            .arg(self.project())
            .arg(binary::swarmer()?);
        command
            .args(line.split_whitespace())
            .env("SWARMER_CLUSTER", "test:dev");
        Ok(command)
    }

    /// Runs a command, and prints and returns its output. The error of a failed command has that output too.
    pub fn run(&self, line: &str) -> Result<String> {
        let output = process::output(&mut self.command(line)?)?;
        let text = process::printed(&output);
        eprintln!("$ swarmer {line}\n{text}");
        ensure!(output.status.success(), "swarmer {line} failed: {text}");
        Ok(text)
    }
}
