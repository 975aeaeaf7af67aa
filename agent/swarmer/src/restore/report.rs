//! What a restore prints before its question, and at its end.

use std::collections::BTreeMap;

use serde_json::json;
use swarmer_cli::failure::Failure;
use swarmer_cli::restore::services::{self, NotRunning};
use swarmer_cli::terminal::output;
use swarmer_core::model::{UnixMillis, duration, size};
use swarmer_node::restore::{Download, Installed, Machine};
use swarmer_plan::proxy::zone::ZONE;
use swarmer_plan::restore::new_keys::OLD_BACKUPS;
use swarmer_runtime::task::clock;

use super::agent::VolumeResult;

const REHEARSAL: [&str; 2] = [
    "This is a rehearsal. It only reads the repositories, and cannot reach the nodes in the backup. All services stay stopped until you start them.",
    "Warning: its hosts get the original cluster's keys, secrets and backup credentials. A service that you start uses its real credentials, for example to send mail.",
];

fn when(time: UnixMillis) -> String {
    let age = clock::unix_millis() - time;
    format!("{} UTC, {}", clock::utc(time), duration::ago(age))
}

fn warning(text: &str) -> String {
    format!("Warning: {}.", text.trim_end_matches('.'))
}

/// The lines that precede the question whether the original cluster is gone. `machine` is this machine, if the
/// command has no hosts.
pub(crate) fn plan(download: &Download, machine: Option<&Machine>) -> Vec<String> {
    let manifest = download.manifest();
    let cluster = &download.cluster;
    let id: String = download.backup.snapshot.chars().take(8).collect();
    let mut parts = vec!["the cluster's state".to_owned()];
    parts.extend(manifest.swarm.as_ref().map(|_| "the Swarm".to_owned()));
    let images = manifest.images.as_ref();
    parts.extend(images.map(|images| format!("{} of images", size(images.bytes))));
    let volumes = manifest.volumes.iter();
    parts.extend(volumes.map(|(name, part)| format!("volume {name} ({})", size(part.bytes))));
    let members = download.state().members();
    let mut members: Vec<String> = members
        .map(|member| format!("{} ({})", member.name, member.address))
        .collect();
    members.sort();
    let mut lines = vec![
        format!(
            "Backup {id} of {}:{} was made at {}.",
            cluster.stack,
            cluster.dc,
            when(download.backup.time)
        ),
        format!("It contains: {}.", parts.join(", ")),
    ];
    let loss = if download.replaces_keys() {
        "Everything written since then is lost. The cluster gets new keys, so all tokens, logins and issued certificates end."
    } else {
        "Everything written since then is lost, and tokens that were revoked since then are valid again."
    };
    let consequences = [
        loss.to_owned(),
        match machine {
            Some(machine) => format!("This machine becomes the cluster's only server, at {}, and takes over the repository.", machine.address),
            None if download.replaces_keys() => "The restored cluster will need a new repository for its backups.".to_owned(),
            None => "The restored cluster takes over the repository.".to_owned(),
        },
        format!("These former members are removed: {}.", members.join(", ")),
        "If any of them still runs, services run twice. If a server has survived, run `swarmer recover` there instead.".to_owned(),
    ];
    if download.is_rehearsal() {
        lines.extend(REHEARSAL.map(str::to_owned))
    } else {
        lines.extend(consequences)
    }
    if let Ok(Some(zone)) = download.state().find(ZONE)
        && !download.is_rehearsal()
    {
        lines.push(format!("Point {} at the new servers. Until then, the owners of the old addresses could answer for {}.", Vec::from_iter(zone.name_servers.into_keys()).join(", "), zone.name));
    }
    lines.extend(download.warnings().iter().map(|text| warning(text)));
    lines
}

pub(crate) fn print(
    installed: &Installed,
    volumes: &[VolumeResult],
    not_running: &[NotRunning],
    json: bool,
) -> Result<(), Failure> {
    if json {
        let tokens = installed.tokens.iter();
        let tokens: BTreeMap<String, &String> = tokens
            .map(|(role, token)| (role.to_string(), token))
            .collect();
        return output::json(&json!({
            "cluster": installed.cluster, "node": installed.node, "join": installed.rpc,
            "backup_time": installed.backup_time, "tokens": tokens, "volumes": volumes,
            "stopped": installed.stopped, "warnings": installed.warnings, "not_running": not_running,
            "new_keys": installed.new_keys,
        }));
    }
    let mut lines = vec![format!(
        "\nCluster {} is restored on {}.",
        installed.cluster, installed.node
    )];
    lines.extend(summary(installed, volumes));
    lines.extend(services::lines(not_running));
    let earlier = if installed.is_rehearsal {
        "do not work in this rehearsal"
    } else if installed.new_keys.is_some() {
        "no longer work"
    } else {
        "stay valid"
    };
    lines.push(format!(
        "\nNew tokens, which are not shown again. The tokens from before the backup {earlier}:"
    ));
    let tokens = installed.tokens.iter();
    lines.extend(tokens.map(|(role, token)| format!("  {:<8}  {token}", role.to_string())));
    lines.push(format!(
        "\nOther machines join with a token and `join: [\"{}\"]`.",
        installed.rpc
    ));
    let former = installed.former_manager.map(|address| address.ip());
    if let Some(former) = former.filter(|former| *former != installed.rpc.ip()) {
        lines.push(format!(
            "Do not give a machine the address {former} until all servers have joined, because the Swarm knows this server under that address until then."
        ));
    }
    lines.extend(installed.new_keys.as_ref().map(|_| OLD_BACKUPS.to_owned()));
    output::line(&lines.join("\n"))
}

/// What has become of the volumes, and which services stay stopped.
pub(crate) fn summary(installed: &Installed, volumes: &[VolumeResult]) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(volumes.iter().map(|volume| match volume {
        VolumeResult::Restored {
            name,
            node,
            backup_time,
        } => {
            format!(
                "Volume {name} is on {node}, from its backup of {}.",
                when(*backup_time)
            )
        }
        VolumeResult::Waiting { name, reason } => format!("Volume {name}: {reason}."),
        VolumeResult::Failed { name, reason } => {
            format!("Volume {name} was not restored: {reason}.")
        }
    }));
    lines.extend(installed.warnings.iter().map(|text| warning(text)));
    if !installed.stopped.is_empty() {
        lines.push(String::new());
        let heading = if installed.is_rehearsal {
            "These services stay stopped. They have production's credentials, so start only those that are harmless:"
        } else {
            "These services stay stopped. Provide their data, or correct their constraints, before you start or deploy them:"
        };
        lines.push(heading.to_owned());
    }
    for service in &installed.stopped {
        lines.push(format!(
            "  {}: {}",
            service.name,
            service.reasons.join("; ")
        ));
        lines.push(format!("    {}", service.start));
    }
    if let Some(steps) = &installed.new_keys {
        lines.extend([
            String::new(),
            "The cluster has new keys. These steps remain:".to_owned(),
        ]);
        lines.extend(
            steps
                .iter()
                .map(|step| format!("  - {}", step.replace(char::is_control, " "))),
        );
    }
    lines
}
