//! Whether the cluster is whole, and if not, what is wrong: the one verdict behind `swarmer status`,
//! `--wait-healthy`, the console and `/metrics`.

mod alerts;
mod backups;
mod causes;
pub mod crashes;
mod disks;
mod epochs;
mod exits;
pub mod floating_ip;
mod images;
mod keys;
mod limits;
mod lost_volumes;
mod machine_image;
mod machines;
mod node_checks;
mod nodes;
mod offsite;
mod overlay;
mod packet_loss;
mod pinned;
mod proxy;
mod replication;
mod rolled_back;
mod routes;
mod servers;
pub mod service_health;
mod services;
pub mod serving;
mod site;
pub mod slow_servers;
mod start_guard;
mod swarm;
mod variables;
mod versions;
mod volumes;
pub mod zone;

use std::time::Duration;

use swarmer_core::model::{
    ClusterStatus, Fact, Finding, FindingCode, FindingSubject, MemberSummary, Severity, is_alive,
    list,
};

pub use causes::by_cause;
pub use exits::{ExitKind, FailedService, SWARM_EXITS};
pub use keys::deployer_can_write;
pub use lost_volumes::{Applications, explain_lost_volumes, group_lost_volumes};
pub use nodes::{date_outages, node_condition};
pub use offsite::backups_line;
pub use swarm::unsettled_managers;

/// A node's last renewal can reach the leader this long after the node has died.
const RENEWAL_IN_TRANSIT: Duration = Duration::from_millis(200);

/// All findings, the worst first; none if the cluster is healthy. A finding that is only a consequence of
/// another one names it as its `cause`.
pub fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = rolled_back::findings(status);
    if let Some(finding) = servers::no_leader(status) {
        // What the leader knows is missing, so nothing else can be said.
        findings.push(finding);
        return findings;
    }
    findings.extend(epochs::findings(status));
    findings.extend(servers::findings(status));
    findings.extend(versions::finding(status));
    findings.extend(slow_servers::finding(status));
    findings.extend(machines::findings(status));
    findings.extend(machine_image::findings(status));
    findings.extend(disks::findings(status));
    findings.extend(swarm::findings(status));
    findings.extend(node_checks::findings(status));
    findings.extend(site::findings(status));
    findings.extend(overlay::findings(status));
    findings.extend(packet_loss::findings(status));
    findings.extend(images::findings(status));
    let mut symptoms = swarm::missing_tasks(status);
    symptoms.extend(exits::findings(status, &symptoms));
    symptoms.extend(services::findings(status));
    symptoms.extend(routes::failing_routes(status));
    symptoms.extend(proxy::failing_services(status));
    crashes::add_memory_kills(status, &mut symptoms);
    findings.extend(causes::group_symptoms(status, symptoms));
    findings.extend(swarm::crowded_services(status));
    findings.extend(pinned::findings(status));
    findings.extend(start_guard::findings(status));
    findings.extend(backups::findings(status));
    findings.extend(offsite::findings(status));
    findings.extend(keys::findings(status));
    findings.extend(volumes::findings(status));
    findings.extend(proxy::findings(status));
    findings.extend(floating_ip::findings(status));
    findings.extend(zone::ZoneHealth::of(status).findings());
    findings.extend(super::jobs::reported(status));
    findings.extend(variables::findings(status));
    findings.extend(limits::findings(status));
    findings.extend(alerts::findings(status));
    findings.sort_by_key(|finding| finding.severity);
    findings
}

/// Whether as many machines are members as somebody expects. The cluster itself can't know: it soon
/// forgets a removed machine, and the next one may not have started yet.
pub fn missing_machines(status: &ClusterStatus, expected: usize) -> Option<Finding> {
    let alive = alive(status).count();
    (alive < expected).then(|| {
        Finding::fails(
            FindingCode::NodesMissing,
            FindingSubject::Cluster,
            format!("has {alive} of {expected} machines"),
        )
        .next("Start the missing machines, or wait until they have joined.")
    })
}

/// How many more servers may fail now before nothing can be written.
pub fn spare_servers(status: &ClusterStatus) -> usize {
    let voters = status.voters.len();
    let counts = |member: &&MemberSummary| {
        member.voter && is_heard(member) && !status.rolled_back.contains_key(&member.name)
    };
    let answering = status.members.iter().filter(counts);
    answering.count().saturating_sub(voters / 2 + 1)
}

/// What must be over before the next node may be replaced: what fails, but for services that have
/// failed for other reasons, which the new nodes may mend. After an election also that the leader has
/// heard every member: one may have died with the old leader.
pub fn upgrade_blockers(status: &ClusterStatus) -> Vec<Finding> {
    let fails = |finding: &&Finding| finding.severity == Severity::Fails && !finding.apart;
    let findings = status.findings.iter().filter(fails).cloned();
    let unheard = servers::unheard(status).filter(|_| servers::no_leader(status).is_none());
    findings.chain(unheard).collect()
}

/// The members that count as alive, but have not renewed their leases since a command began. A destroyed node keeps
/// its lease for a moment (L6). `waited` is the time from the command's start until it requested this status.
pub fn unconfirmed(status: &ClusterStatus, waited: Duration) -> Vec<&str> {
    let is_confirmed = |member: &MemberSummary| {
        is_heard(member)
            && member
                .lease_age
                .is_some_and(|age| Duration::from_millis(age) + RENEWAL_IN_TRANSIT < waited)
    };
    let members = alive(status).filter(|member| !is_confirmed(member));
    members.map(|member| member.name.as_str()).collect()
}

/// `healthy`, or the worst cause in a sentence and how many more causes there are.
pub fn summary(findings: &[Finding]) -> String {
    match &by_cause(findings)[..] {
        [] => "healthy".to_owned(),
        [(only, _)] => only.to_string(),
        [(first, _), rest @ ..] => format!("{first}, and {} more", rest.len()),
    }
}

/// Whether the leader has heard it since it leads. A node that died with the old leader, or is it,
/// still counts as alive for the length of a lease.
fn is_heard(member: &MemberSummary) -> bool {
    is_alive(member) && !member.report.is_empty()
}

fn alive(status: &ClusterStatus) -> impl Iterator<Item = &MemberSummary> {
    status.members.iter().filter(|member| is_alive(member))
}

fn heard(status: &ClusterStatus) -> impl Iterator<Item = &MemberSummary> {
    status.members.iter().filter(|member| is_heard(member))
}

fn leader(status: &ClusterStatus) -> Option<&MemberSummary> {
    status.members.iter().find(|member| member.leader)
}

/// The living members that report the fact, each with its value. The last report of an unreachable node is outdated.
fn reports<T>(status: &ClusterStatus, fact: Fact<T>) -> impl Iterator<Item = (&MemberSummary, T)> {
    alive(status).filter_map(move |member| Some((member, fact.get(&member.report)?)))
}

/// Like [`list`], for any collection of texts.
fn list_of(texts: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let texts = Vec::from_iter(texts);
    let texts: Vec<&str> = texts.iter().map(|text| text.as_ref()).collect();
    list(&texts)
}

#[cfg(test)]
mod tests;
