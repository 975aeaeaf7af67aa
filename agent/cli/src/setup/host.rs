//! A host with a root shell and a temporary copy of the program, which answers `swarmer host` requests.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmer_core::model::ClusterStatus;
use swarmer_runtime::task::clock;

use super::program::INSTALLED;
use super::report;
use super::shell::{Process, Shell};
use super::ssh::SshOptions;
use crate::failure::Failure;
use crate::hosts::candidate::Candidate;
use crate::hosts::changes::Change;
use crate::hosts::facts::Facts;
use crate::hosts::node_config::Node;
use crate::hosts::protocol::{Apply, LOCK, Progress, Setup};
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
    let attempts = targets.iter().map(|target| Host::remote(target, options));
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

/// Writes one line of JSON.
pub(super) async fn send(process: &mut Process, input: &impl Serialize) -> Result<(), Failure> {
    let line = serde_json::to_string(input);
    let line = line.map_err(|error| Failure::file("encode", "a request", error.into()))?;
    process.write(format!("{line}\n").as_bytes()).await;
    Ok(())
}

impl Host {
    pub(super) async fn remote(target: &str, options: &SshOptions) -> Result<Self, Failure> {
        Self::new(Shell::remote(target, options).await?).await
    }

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

    /// The facts would become outdated while the work of an interrupted command goes on.
    pub(super) async fn wait_for_earlier_run(&self) -> Result<(), Failure> {
        let script = format!("flock -n {LOCK} true || {{ echo busy; flock {LOCK} true; }}");
        let mut process = self.shell.start(&script).await?;
        if process.line().await.is_some() {
            self.print("Waiting for an earlier run of Swarmer on this host to finish");
        }
        process.finish().await.map(drop)
    }

    pub(super) async fn inspect(&self) -> Result<Candidate, Failure> {
        let mut process = self.start("inspect", &()).await?;
        let facts: Facts = self.read(&mut process).await?;
        let clock_offset = facts.clock_ms.millis_ahead_of(clock::unix_millis());
        let status = if facts.agent_running {
            self.status().await.ok()
        } else {
            None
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
        send(&mut process, input).await?;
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

    /// Runs `apply`, `undo` or `restore`, passes the text of each step and warning to `show`, and returns the summary.
    pub(super) async fn follow(
        &self,
        command: &str,
        input: &impl Serialize,
        mut show: impl FnMut(String),
    ) -> Result<Vec<String>, Failure> {
        let mut summary = Vec::new();
        let mut process = self.start(command, input).await?;
        while let Some(line) = process.line().await {
            match self.parse(&line)? {
                Progress::Step(text) => show(text),
                Progress::Warning(text) => show(format!("Warning: {text}")),
                Progress::Summary(text) => summary.push(table::clean(&text)),
                Progress::Done => return process.finish().await.map(|_| summary),
            }
        }
        process.finish().await?;
        Err(self.shell.failure(
            format!("`swarmer host {command}` ended before it was done"),
            "",
        ))
    }

    pub(super) async fn apply(&self, setup: Setup, changes: Vec<Change>) -> Result<(), Failure> {
        let package = format!("{}/swarmer.deb", self.directory);
        let request = Apply {
            setup,
            changes,
            package,
        };
        self.follow("apply", &request, |text| self.print(&text))
            .await
            .map(drop)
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

    /// Creates a join token for a node that has none yet. The host must be a server.
    pub(super) async fn create_token(&self, node: &Node) -> Result<String, Failure> {
        let words = format!(
            "token create {} '--description=node {}'",
            node.role, node.name
        );
        Ok(self.swarmer(&words).await?.trim().to_owned())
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
        let usable = dialed
            .iter()
            .copied()
            .filter(|address| !address.is_loopback());
        usable.min_by_key(IpAddr::is_ipv6)
    }
}
