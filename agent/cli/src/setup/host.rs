//! A host with a root shell and a temporary copy of the program, which answers `swarmer host` requests.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmer_core::model::ClusterStatus;
use swarmer_runtime::task::clock;

use super::program::{INSTALLED, Program};
use super::report;
use super::shell::{Process, Shell};
use super::ssh::SshOptions;
use crate::failure::Failure;
use crate::hosts::candidate::Candidate;
use crate::hosts::facts::Facts;
use crate::hosts::protocol::Progress;
use crate::terminal::{consent, output, table};

/// Creates a private directory, and removes it when standard input is closed. /tmp and /run often
/// forbid running programs. The first command removes what a power failure has left behind.
const HOLD_DIRECTORY: &str = r#"find /var/lib -maxdepth 1 -name 'swarmer-setup.*' -mtime +0 -exec rm -rf {} +; d=$(mktemp -d /var/lib/swarmer-setup.XXXXXX) || exit; trap 'rm -rf "$d"' EXIT; trap exit HUP INT TERM PIPE; echo "$d"; cat >/dev/null"#;
const REQUEST_LIMIT: Duration = Duration::from_mins(2);

pub(super) struct Host {
    pub(super) shell: Shell,
    pub(super) directory: String,
    _holder: Process,
}

/// Opens a shell on each host, or on this machine if `targets` is empty.
pub(super) async fn connect(
    targets: &[String],
    options: &SshOptions,
) -> Result<Vec<Host>, Failure> {
    if targets.is_empty() {
        return Ok(vec![Host::new(Shell::local()?).await?]);
    }
    let mut numbered = targets.iter().enumerate();
    if let Some((_, twice)) =
        numbered.find(|(index, target)| targets.iter().take(*index).any(|other| other == *target))
    {
        return Err(Failure::usage(
            format!("{twice} was given twice"),
            "List each host only once.",
        ));
    }
    let attempts = targets.iter().map(|target| {
        Box::pin(async move { Host::new(Shell::remote(target, options).await?).await })
    });
    if !consent::has_terminal() {
        return report::all(join_all(attempts).await);
    }
    // ssh and sudo may ask questions, which must not overlap.
    let mut results = Vec::new();
    for (target, attempt) in targets.iter().zip(attempts) {
        output::line(&format!("Connecting to {target}"))?;
        results.push(attempt.await);
    }
    report::all(results)
}

impl Host {
    async fn new(shell: Shell) -> Result<Self, Failure> {
        let mut holder = shell.start(HOLD_DIRECTORY).await?;
        let Some(directory) = holder.line().await else {
            holder.finish().await?;
            return Err(shell.failure("cannot create a directory in /var/lib", ""));
        };
        Ok(Self {
            shell,
            directory,
            _holder: holder,
        })
    }

    pub(super) fn label(&self) -> &str {
        &self.shell.label
    }

    pub(super) async fn upload(&self, program: &Program) -> Result<(), Failure> {
        Box::pin(program.upload(&self.shell, &self.directory)).await
    }

    pub(super) async fn inspect(&self) -> Result<Candidate, Failure> {
        let mut process = self.start("inspect", &()).await?;
        let facts: Facts = self.read(&mut process).await?;
        let clock_offset = facts
            .clock_ms
            .wrapping_sub(clock::unix_millis())
            .cast_signed();
        let status = match facts.agent_running {
            true => self.status().await.ok(),
            false => None,
        };
        Ok(Candidate {
            label: self.label().to_owned(),
            facts,
            clock_offset,
            ssh_address: self.shell.arrived_at(),
            cluster_id: status.and_then(|status| status.cluster),
            name: None,
            address: None,
        })
    }

    /// Starts `swarmer host COMMAND`, and leaves its standard input open.
    pub(super) async fn start(
        &self,
        command: &str,
        input: &impl Serialize,
    ) -> Result<Process, Failure> {
        let mut process = self
            .shell
            .start(&format!("exec {}/swarmer host {command}", self.directory))
            .await?;
        let line = serde_json::to_string(input);
        let line = line.map_err(|error| Failure::file("encode", "a request", error.into()))?;
        process.write(format!("{line}\n").as_bytes()).await;
        Ok(process)
    }

    /// Reads one line of JSON.
    pub(super) async fn read<T: DeserializeOwned>(
        &self,
        process: &mut Process,
    ) -> Result<T, Failure> {
        let line = async {
            match process.line().await {
                Some(line) => Ok(line),
                None => process.finish().await,
            }
        };
        self.parse(&self.shell.within(REQUEST_LIMIT, "a check", line).await?)
    }

    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        command: &str,
        input: &impl Serialize,
    ) -> Result<T, Failure> {
        self.read(&mut self.start(command, input).await?).await
    }

    /// Runs `apply` or `undo`, and passes the text of each step and warning to `show`.
    pub(super) async fn follow(
        &self,
        command: &str,
        input: &impl Serialize,
        mut show: impl FnMut(String),
    ) -> Result<(), Failure> {
        let mut process = self.start(command, input).await?;
        while let Some(line) = process.line().await {
            match self.parse(&line)? {
                Progress::Step(text) => show(text),
                Progress::Warning(text) => show(format!("Warning: {text}")),
                Progress::Done => return process.finish().await.map(drop),
            }
        }
        process.finish().await?;
        Err(self.shell.failure(
            format!("`swarmer host {command}` ended before it was done"),
            "",
        ))
    }

    /// Prints a line about this host.
    pub(super) fn print(&self, text: &str) {
        let _ = output::line(&format!("{}: {}", self.label(), table::clean(text)));
    }

    /// Runs a command of the installed program against the host's agent.
    pub(super) async fn swarmer(&self, words: &str) -> Result<String, Failure> {
        let script = format!("exec {INSTALLED} {words}");
        let what = format!("`swarmer {words}`");
        self.shell
            .within(REQUEST_LIMIT, &what, self.shell.run(&script, b""))
            .await
    }

    pub(super) async fn status(&self) -> Result<ClusterStatus, Failure> {
        self.parse(&self.swarmer("status --json").await?)
    }

    /// The parser's message is left out, because it may quote a secret.
    pub(super) fn parse<T: DeserializeOwned>(&self, text: &str) -> Result<T, Failure> {
        serde_json::from_str(text).map_err(|_| {
            self.shell.failure(
                "cannot parse the response of the program on the host",
                "Use the same version of Swarmer on both machines.",
            )
        })
    }

    /// The address at which this machine reaches the node's `address`, if there is NAT in between.
    pub(super) fn outside_address(&self, candidate: &Candidate, address: IpAddr) -> Option<IpAddr> {
        let dialed = self.shell.dialed();
        let is_direct = candidate.addresses().any(|own| dialed.contains(&own));
        if is_direct || candidate.ssh_address != Some(address) {
            return None;
        }
        // A loopback address forwards only the SSH port, as with Vagrant.
        let usable = dialed.iter().copied().filter(|one| !one.is_loopback());
        usable.min_by_key(IpAddr::is_ipv6)
    }
}
