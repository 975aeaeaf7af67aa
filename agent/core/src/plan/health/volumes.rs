//! Services whose data stays on one machine when they move to another.

use super::list;
use crate::model::{ClusterStatus, Finding, MemberSummary, facts};
use crate::plan::services::volumes::{InUse, in_use, places};
use crate::plan::volumes::pinned;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let places = places(status);
    let (mut in_use, pinned) = (in_use(status, &places), pinned(status));
    in_use.retain(|used| pinned.iter().all(|one| one.name != used.here.volume.name));
    let services = in_use.chunk_by(|one, other| one.service == other.service);
    let mut findings: Vec<Finding> = services
        .filter_map(|volumes| without_data(status, volumes))
        .collect();
    findings.extend(on_one_machine(&in_use));
    findings
}

/// `volumes`: those of one service.
fn without_data(status: &ClusterStatus, volumes: &[InUse<'_>]) -> Option<Finding> {
    let volume = volumes.iter().find(|volume| !volume.left.is_empty())?;
    // If the service has moved more than once, it ran there last.
    let old = volume.left.iter().max_by_key(|old| old.volume.made)?;
    let (service, name) = (&volume.service, &volume.here.volume.name);
    let (here, there) = (&volume.here.node.name, &old.node.name);
    let engine = engine_name(old.node);
    let made = volume.here.volume.made.saturating_mul(1000);
    Some(
        Finding::fails(service, format!("runs on {here} without its data"))
            .since(status.time.saturating_sub(made))
            .evidence(format!(
                "The service started on {here} with an empty volume {name}. The volume with the data is on {there}."
            ))
            .next(format!(
                "Move the service back with `docker service update --constraint-add node.hostname=={engine} {service}`. Or copy the data to {here}, then run `docker volume rm {name}` on {there}."
            )),
    )
}

/// Services that only one node may run can't lose their data in this way.
fn on_one_machine(in_use: &[InUse<'_>]) -> Option<Finding> {
    let may_move = in_use
        .iter()
        .filter(|volume| volume.nodes > 1 && volume.left.is_empty());
    let mut volumes: Vec<&InUse<'_>> = may_move.collect();
    volumes.dedup_by_key(|volume| &volume.service);
    let first = volumes.first()?;
    let names: Vec<&str> = volumes
        .iter()
        .map(|volume| volume.service.as_str())
        .collect();
    let finding = Finding::warns(
        format!("the data of {}", list(&names)),
        "is on one machine only",
    );
    Some(
        finding
            .cost("A task that starts on another machine gets an empty volume.")
            .next(format!(
                "Pin each service to its data: `swarmer deploy --pin FILE`, or `swarmer volume pin {}`.",
                first.here.volume.name
            )),
    )
}

/// What Docker calls the node's host. A service with a constraint that no node meets does not run.
fn engine_name(node: &MemberSummary) -> String {
    let reported = node.report.get(facts::ENGINE_NAME);
    let reported = reported.filter(|name| !name.is_empty());
    reported.unwrap_or(&node.name).clone()
}
