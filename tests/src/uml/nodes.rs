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
use crate::plan::Plan;
use crate::{binary, wait};

const FORMS_WITHIN: Duration = Duration::from_secs(400);

/// The package's handler for DRBD.
const HANDLER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packer/deb/drbd-handler");
/// This kernel has no WireGuard, so the tunnel is a second interface on the switch, and `wg` only knows keys.
/// Like Ubuntu's AppArmor profile, it accepts a key only from a pipe, except from version 0.4.0, which uses a file
/// when it generates its fixture.
const WITHOUT_WIREGUARD: &str = r#"
cat >/usr/sbin/wg <<'END'
#!/bin/sh
case $1 in genkey | show) printf %-32s "$(hostname)" | base64 ;; esac
case $* in *private-key*) ;; *) exit 0 ;; esac
[ "$6" = /dev/stdin ] && [ -p /proc/self/fd/0 ] && grep -q . && exit 0
[ "$(swarmer --version)" = 'swarmer 0.4.0' ] || { echo 'the key is not in a pipe' >&2; exit 1; }
END
chmod +x /usr/sbin/wg
"#;
/// What systemd does with the units `swarmer-replication.path` and `swarmer-replication.service`.
const REPLICATION: &str = "
while sleep 1; do
    [ -e /var/lib/swarmer/replication/wanted ] || continue
    [ -e /sys/class/net/swarmer-wg ] || ip link add swarmer-wg link eth0 type macvlan
    swarmer replication
done";
/// What it does with `swarmer-dead-tasks.path` and its service.
const DEAD_TASKS: &str =
    "while sleep 0.5; do [ ! -e /run/swarmer/dead-nodes ] || swarmer host dead-tasks; done";
/// The package's additions to `docker.service`.
const DOCKER_UNIT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packer/deb/docker.conf");

/// Starts the servers `s1`, `s2`, … and the workers `w1`, `w2`, …, and waits until their engines form a Swarm.
pub fn start_cluster(
    lab: &Arc<Lab>,
    servers: usize,
    workers: usize,
    token: &str,
) -> Result<Vec<Guest>> {
    start_cluster_of(&binary::swarmer()?, lab, servers, workers, token)
}

/// Like [`start_cluster`], with another release of Swarmer.
pub fn start_cluster_of(
    program: &Path,
    lab: &Arc<Lab>,
    servers: usize,
    workers: usize,
    token: &str,
) -> Result<Vec<Guest>> {
    let plan = Cluster::of(servers).in_lab(lab).docker().registry();
    let servers = (1..=servers).map(|number| (format!("s{number}"), Role::Server));
    let workers = (1..=workers).map(|number| (format!("w{number}"), Role::Worker));
    let mut guests: Vec<Guest> = Vec::new();
    let members: Vec<(String, Role)> = servers.chain(workers).collect();
    for (name, _) in &members {
        guests.push(Guest {
            program: program.to_owned(),
            ..Guest::start(lab, name)?
        });
    }
    let addresses = guests
        .iter()
        .zip(&members)
        .filter(|(_, (_, role))| *role == Role::Server);
    let addresses: Vec<String> = addresses
        .map(|(guest, _)| guest.address().to_string())
        .collect();
    for (guest, (_, role)) in guests.iter().zip(members) {
        guest.join(role, &plan, &addresses, token)?;
    }
    wait_for_swarm(&guests)?;
    Ok(guests)
}

/// Adds the workers `w1` and `w2` to a cluster of ordinary machines, which needs far less CPU time than guests as
/// servers. They run `boot_script` at each boot, before their services start.
pub fn start_workers(
    cluster: &Cluster,
    lab: &Arc<Lab>,
    boot_script: &'static str,
) -> Result<Vec<Guest>> {
    let servers: Vec<String> = cluster
        .servers()
        .map(|node| node.address().to_string())
        .collect();
    let plan = Cluster::of(servers.len()).in_lab(lab).docker().registry();
    let mut guests = Vec::new();
    for name in ["w1", "w2"] {
        let guest = Guest {
            boot_script,
            ..Guest::start(lab, name)?
        };
        guest.join(Role::Worker, &plan, &servers, cluster.token())?;
        guests.push(guest);
    }
    Ok(guests)
}

/// Waits until all engines are in the Swarm and take tasks, and no manager is unreachable.
pub fn wait_for_swarm(guests: &[Guest]) -> Result<()> {
    let server = guests.first().context("no server")?;
    let formed = wait::until("all engines are in the Swarm", FORMS_WITHIN, || {
        wait::briefly(Duration::from_secs(2));
        let nodes =
            server.sh("curl -sS -m 20 --unix-socket /run/docker.sock http://docker/nodes")?;
        let count = |text: &str| nodes.matches(text).count();
        let servers = guests
            .iter()
            .filter(|guest| guest.name().starts_with('s'))
            .count();
        let counts = [
            r#""State":"ready""#,
            r#""Availability":"active""#,
            r#""Reachability":"reachable""#,
        ]
        .map(count);
        ensure!(counts == [guests.len(), guests.len(), servers], "{nodes}");
        Ok(())
    });
    formed.with_context(|| guests.iter().map(Guest::logs).collect::<String>())
}

impl Guest {
    /// Configures the node, and starts its services. `token` is that of the servers.
    fn join(&self, role: Role, plan: &Plan, servers: &[String], token: &str) -> Result<()> {
        let address = self.address().into();
        let data = Path::new("/var/lib");
        let mut settings = plan.settings(self.name(), role, address, Ports::DEFAULT, data);
        settings.join = servers.to_vec();
        settings.token = match role {
            Role::Server => token.to_owned(),
            Role::Worker => derive_token(token, role)?,
        };
        self.sh(&format!(
            "umask 077; cat >/etc/swarmer/swarmer.yaml <<'END'\n{settings}END"
        ))?;
        self.start_services()
    }

    /// Starts the services of a node that has booted. The agent and the replication service restart when they end.
    /// The agent does not start while the file `/run/agent-waits` exists.
    pub fn start_services(&self) -> Result<()> {
        let swarmer = self.program.display().to_string();
        let boot_script = self.boot_script;
        // The proxy dies with its parent, so a shell waits for it. On a busy host, the engine may give up waiting
        // for containerd, so it is restarted.
        self.sh(&format!(
            "{boot_script}
            mkdir -p -m 700 /run/swarmer
            ln -sf {swarmer} /usr/bin/swarmer
            install -D {HANDLER} /usr/lib/swarmer/drbd-handler
            {WITHOUT_WIREGUARD}
            sed -n 's|^ExecStartPre=-/sbin/||p' {DOCKER_UNIT} | sh
            exec >/dev/null 2>&1
            sh -c 'while :; do [ -e /run/agent-waits ] || swarmer agent; sleep 1; done' >/run/agent.log 2>&1 &
            sh -c '{REPLICATION}' >/run/replication.log 2>&1 &
            sh -c '{DEAD_TASKS}' >/run/dead-tasks.log 2>&1 &
            (sh -c '{PROXY}' {swarmer} & wait) >/run/proxy.log 2>&1 &
            sh -c 'while :; do dockerd; sleep 2; done' >/run/docker.log 2>&1 &"
        ))
        .map(drop)
    }

    /// The ends of the services' logs, for the message of a failure.
    pub fn logs(&self) -> String {
        let logs = self.sh("tail -n 20 /run/*.log | cut -c 1-400");
        let logs = logs.unwrap_or_else(|error| format!("{error:#}"));
        format!("--- {}\n{logs}\n", self.name())
    }
}
