//! What a restore prints before its question, and at its end.

use std::collections::BTreeMap;

use serde_json::json;
use swarmer_cli::failure::Failure;
use swarmer_cli::terminal::output;
use swarmer_core::model::{duration, size};
use swarmer_node::restore::{Download, Installed, Machine};
use swarmer_runtime::task::clock;

use super::agent::VolumeResult;

fn when(time: u64) -> String {
    let age = clock::unix_millis().saturating_sub(time);
    format!("{} UTC, {}", clock::utc(time), duration::ago(age))
}

fn warning(text: &str) -> String {
    format!("Warning: {}.", text.trim_end_matches('.'))
}

/// The lines that precede the question whether the original cluster is gone.
pub(super) fn plan(download: &Download, machine: &Machine) -> Vec<String> {
    let (manifest, cluster) = (download.manifest(), &download.cluster);
    let id: String = download.backup.snapshot.chars().take(8).collect();
    let mut parts = vec!["the cluster's state".to_owned()];
    parts.extend(manifest.swarm.as_ref().map(|_| "the Swarm".to_owned()));
    let images = manifest.images.as_ref();
    parts.extend(images.map(|images| format!("{} of images", size(images.bytes))));
    let volumes = manifest.volumes.iter();
    parts.extend(volumes.map(|(name, part)| format!("volume {name} ({})", size(part.bytes))));
    let members = download.state().members();
    let mut members: Vec<String> = members
        .map(|one| format!("{} ({})", one.name, one.address))
        .collect();
    members.sort();
    let mut lines = vec![
        format!("Backup {id} of {}:{} was made at {}.", cluster.stack, cluster.dc, when(download.backup.time)),
        format!("It contains: {}.", parts.join(", ")),
        "Everything written since then is lost, and tokens that were revoked since then are valid again.".to_owned(),
        format!("This machine becomes the cluster's only server, at {}, and takes over the repository.", machine.address),
        format!("These former members are removed: {}.", members.join(", ")),
        "If any of them still runs, services run twice. If a server has survived, run `swarmer recover` there instead.".to_owned(),
    ];
    lines.extend(download.warnings().iter().map(|text| warning(text)));
    lines
}

pub(super) fn print(
    installed: &Installed,
    volumes: &[VolumeResult],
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
            "stopped": installed.stopped, "warnings": installed.warnings,
        }));
    }
    let mut lines = vec![format!(
        "\nCluster {} is restored on {}.",
        installed.cluster, installed.node
    )];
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
        lines.push("\nThese services stay stopped. Provide their data, or correct their constraints, before you start or deploy them:".to_owned());
    }
    for service in &installed.stopped {
        lines.push(format!(
            "  {}: {}",
            service.name,
            service.reasons.join("; ")
        ));
        lines.push(format!("    {}", service.start));
    }
    lines.push(
        "\nNew tokens, which are not shown again. The tokens from before the backup stay valid:"
            .to_owned(),
    );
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
    lines.push(
        "The services are starting: follow them with `swarmer status` and `swarmer ps`.".to_owned(),
    );
    output::line(&lines.join("\n"))
}
