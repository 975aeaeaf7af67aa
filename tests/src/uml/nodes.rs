//! A cluster on User-mode Linux machines.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use swarmer_launcher::services::PROXY;
use swarmer_launcher::{Ports, Role};

use super::Guest;
use crate::cluster::{Cluster, derive_token};
use crate::lab::Lab;
use crate::{binary, wait};

const FORMS_WITHIN: Duration = Duration::from_secs(400);

/// Starts the server `s1` and the workers `w1`, `w2`, …, and waits until their engines form a Swarm.
pub fn start_cluster(lab: &Arc<Lab>, workers: usize, token: &str) -> Result<Vec<Guest>> {
    let plan = Cluster::of(1).in_lab(lab).docker().registry();
    let workers = (1..=workers).map(|number| (format!("w{number}"), Role::Worker));
    let mut guests: Vec<Guest> = Vec::new();
    for (name, role) in [("s1".to_owned(), Role::Server)].into_iter().chain(workers) {
        let guest = Guest::start(lab, &name)?;
        let (address, data) = (guest.address().into(), Path::new("/var/lib"));
        let mut settings = plan.settings(&name, role, address, Ports::DEFAULT, data);
        settings.join = vec![guests.first().unwrap_or(&guest).address().to_string()];
        settings.token = match role {
            Role::Server => token.to_owned(),
            Role::Worker => derive_token(token, role)?,
        };
        guest.sh(&format!(
            "umask 077; cat >/etc/swarmer/swarmer.yaml <<'END'\n{settings}END"
        ))?;
        guest.start_services()?;
        guests.push(guest);
    }
    let server = guests.first().context("no server")?;
    let formed = wait::until("all engines are in the Swarm", FORMS_WITHIN, || {
        wait::briefly(Duration::from_secs(2));
        let nodes = server.sh("curl -sS --unix-socket /run/docker.sock http://docker/nodes")?;
        let ready = nodes.matches(r#""State":"ready""#).count();
        ensure!(ready == guests.len(), "{nodes}");
        Ok(())
    });
    formed.with_context(|| guests.iter().map(Guest::logs).collect::<String>())?;
    Ok(guests)
}

impl Guest {
    /// Starts the agent, the proxy and the Docker Engine of a node that has booted.
    pub fn start_services(&self) -> Result<()> {
        let swarmer = binary::swarmer()?.display().to_string();
        // The proxy dies with its parent, so a shell waits for it. On a busy host, the engine may give up waiting
        // for containerd, so it is restarted.
        self.sh(&format!(
            "mkdir -p -m 700 /run/swarmer
            exec >/dev/null 2>&1
            {swarmer} agent >/run/agent.log 2>&1 &
            (sh -c '{PROXY}' {swarmer} & wait) >/run/proxy.log 2>&1 &
            sh -c 'while :; do dockerd; sleep 2; done' >/run/docker.log 2>&1 &"
        ))
        .map(drop)
    }

    /// The ends of the services' logs, for the message of a failure.
    #[must_use]
    pub fn logs(&self) -> String {
        let logs = self.sh("tail -n 20 /run/*.log");
        let logs = logs.unwrap_or_else(|error| format!("{error:#}"));
        format!("--- {}\n{logs}\n", self.name())
    }
}
