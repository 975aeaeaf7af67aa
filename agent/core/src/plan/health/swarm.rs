//! The Docker Engines, and the Swarm that they form.

use std::collections::BTreeSet;

use super::{is_alive, is_heard, list};
use crate::model::{ClusterStatus, Finding, MemberSummary, facts};
use crate::plan::swarm::{EngineRole, host};

/// Until all servers have a new copy, in milliseconds.
const COPY_TAKES: u64 = 60_000;
/// For how long a server may fail to copy the Swarm's state until somebody should know, in milliseconds.
const COPY_FAILS: u64 = 300_000;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let alive = || status.members.iter().filter(|member| is_heard(member));
    let managers: Vec<&MemberSummary> = alive()
        .filter(|member| role_of(member) == EngineRole::Manager)
        .collect();
    let cut_off: Vec<&str> = alive()
        .filter(|member| role_of(member) == EngineRole::NoQuorum)
        .map(|member| member.name.as_str())
        .collect();
    let not_revived = alive().map(|member| (member, member.reported(facts::NOT_REVIVED)));
    let not_revived = not_revived.filter(|(_, why)| !why.is_empty());
    let not_revived: Vec<_> = not_revived.collect();
    if managers.is_empty() && !(cut_off.is_empty() && not_revived.is_empty()) {
        return vec![no_leader(&cut_off, &not_revived)];
    }
    let mut findings: Vec<Finding> = alive().filter_map(engine).collect();
    if !managers.is_empty() {
        findings.extend(copies(status));
        findings.extend(not_copied(status));
        findings.extend(locked(status));
        findings.extend(hides(&managers));
        findings.extend(alive().filter_map(|member| former_address(status, member)));
        findings.extend(alive().filter_map(|member| paused(&managers, member)));
    }
    findings
}

/// The services with too few running tasks. Only the Swarm's leader reports them.
pub(super) fn missing_tasks(status: &ClusterStatus) -> Vec<Finding> {
    let managers = status.members.iter();
    let managers = managers.filter(|one| is_heard(one) && role_of(one) == EngineRole::Manager);
    managers.flat_map(services).collect()
}

fn services(manager: &MemberSummary) -> Vec<Finding> {
    let lacking = manager.reported(facts::SWARM_LACKS);
    let lacking = lacking.split(',').filter_map(|one| one.rsplit_once('='));
    lacking
        .map(|(name, tasks)| {
            let tasks = tasks.replace('/', " of ");
            Finding::fails(name, format!("has {tasks} tasks running"))
                .next(format!("Run `swarmer ps {name}` to see why."))
        })
        .collect()
}

/// Every server should have the newest copy of the Swarm's state. Two are enough.
fn copies(status: &ClusterStatus) -> Option<Finding> {
    let servers = status.members.iter();
    let servers = servers.filter(|member| member.role == "server" && is_alive(member));
    let (newest, made) = status.swarm.copy.clone().unwrap_or_default();
    let having = servers
        .clone()
        .filter(|server| !newest.is_empty() && server.reported(facts::SWARM_COPY) == newest);
    let having = having.count();
    if having >= servers.count().min(2) || status.time.saturating_sub(made) < COPY_TAKES {
        return None;
    }
    let problem = match having {
        0 => "has no snapshot of its state",
        _ => "has its latest snapshot on only one server",
    };
    Some(
        Finding::warns("the Swarm", problem)
            .cost("If all Swarm managers are lost, the Swarm's services and secrets are lost with them.")
            .next("Run `journalctl -u swarmer` on the servers to see why snapshots are missing."),
    )
}

/// Every server may have the newest copy, and the Swarm have changed since.
fn not_copied(status: &ClusterStatus) -> Option<Finding> {
    let newest = status
        .swarm
        .copy
        .as_ref()
        .map(|(digest, _)| digest.as_str());
    let mut failing = status.members.iter().filter_map(|server| {
        let since: u64 = server.number(facts::SWARM_NOT_COPIED)?;
        let has_newest = Some(server.reported(facts::SWARM_COPY).as_str()) == newest;
        has_newest.then_some((server, status.time.saturating_sub(since)))
    });
    let (server, since) = failing.find(|(_, since)| *since >= COPY_FAILS)?;
    Some(
        Finding::warns("the Swarm", "has changed since its latest snapshot")
            .since(since)
            .cost("If all Swarm managers are lost, these changes are lost with them.")
            .next(format!(
                "Run `journalctl -u swarmer` on {} to see why it cannot take a snapshot of the Swarm's state.",
                server.name
            )),
    )
}

fn locked(status: &ClusterStatus) -> Option<Finding> {
    status.swarm.locked.then(|| {
        Finding::warns("the Swarm", "has locked managers")
            .cost("A locked Swarm cannot be recovered after it loses its quorum, and each manager that restarts waits for the unlock key.")
            .next("To disable autolock, run `docker swarm update --autolock=false` on a server.")
    })
}

/// The Swarm goes on listing a manager where it was when it joined.
fn former_address(status: &ClusterStatus, member: &MemberSummary) -> Option<Finding> {
    let listed = status
        .swarm
        .managers
        .get(&member.reported(facts::SWARM_NODE))?;
    let listed = host(listed);
    (listed != member.address).then(|| {
        let problem = format!("is listed in the Swarm at {listed}, which is not its address");
        Finding::warns(&member.name, problem)
            .cost("Other Docker Engines try to reach this manager at the old address.")
            .next(match status.swarm.managers.len() {
                1 => "Add another server: Docker can only correct the address when the Swarm has other managers.",
                _ => "The node's agent corrects the address as soon as the other managers are healthy.",
            })
    })
}

/// Networks of the Swarm with addresses that the site uses, too.
fn hides(managers: &[&MemberSummary]) -> Option<Finding> {
    let reported = managers
        .iter()
        .map(|manager| manager.reported(facts::SWARM_HIDES));
    let reported: BTreeSet<String> = reported
        .flat_map(|hides| hides.split(',').map(str::to_owned).collect::<Vec<_>>())
        .filter(|one| !one.is_empty())
        .collect();
    let named = reported.iter().map(|one| one.replacen('=', " has ", 1));
    let named: Vec<String> = named.collect();
    (!named.is_empty()).then(|| {
        Finding::warns("the Swarm", "has networks that overlap with addresses used outside Docker")
            .evidence(format!("{}.", list(&named.iter().map(String::as_str).collect::<Vec<_>>())))
            .cost("Containers in these networks cannot reach outside hosts at these addresses.")
            .next("Give each of these networks another subnet in its Compose file (`ipam`), and deploy its stack again.")
    })
}

/// A node that was silent, and is back.
fn paused(managers: &[&MemberSummary], member: &MemberSummary) -> Option<Finding> {
    let node = member.reported(facts::SWARM_NODE);
    let is_paused = |manager: &&MemberSummary| {
        let paused = manager.reported(facts::SWARM_PAUSED);
        !node.is_empty() && paused.split(',').any(|paused| paused == node)
    };
    managers.iter().any(is_paused).then(|| {
        Finding::warns(&member.name, "is paused in the Swarm because it was unreachable")
            .cost("No new container starts on this node until its old containers have stopped. This prevents two containers from writing to the same volume.")
            .next("No action is needed: the node is resumed automatically.")
    })
}

/// What a node reports. Before it has, it is starting.
fn role_of(member: &MemberSummary) -> EngineRole {
    EngineRole::reported(&member.report).unwrap_or(EngineRole::Starting)
}

/// `not_revived`: servers that could go on without the lost managers, each with what keeps it from that.
fn no_leader(managers: &[&str], not_revived: &[(&MemberSummary, String)]) -> Finding {
    let evidence = match managers {
        [] => "None of the Swarm managers responds.".to_owned(),
        some => format!("{} cannot reach enough other managers.", list(some)),
    };
    let why = not_revived.iter();
    let why: Vec<String> = why
        .map(|(member, why)| format!("{} is not recovering the Swarm yet: {why}.", member.name))
        .collect();
    Finding::fails("the Swarm", "has no leader")
        .evidence(evidence)
        .cost("Containers keep running, but none is started, moved or updated.")
        .next(match &why[..] {
            [] => "The Swarm is being recovered automatically.".to_owned(),
            _ => why.join(" "),
        })
}

fn engine(member: &MemberSummary) -> Option<Finding> {
    let said = member.reported(facts::SWARM);
    let finding = match (role_of(member), member.role.as_str()) {
        (EngineRole::Off | EngineRole::Manager | EngineRole::Left, _)
        | (EngineRole::Worker, "worker") => return None,
        (EngineRole::Silent, _) => {
            let finding = Finding::fails(&member.name, "has a Docker Engine that does not answer");
            finding
                .cost("No container can be started on this node.")
                .next("Run `systemctl status docker` on the node to see why.")
        }
        (EngineRole::Blocked, _) => {
            Finding::fails(&member.name, "has an engine that is not in the Swarm")
        }
        (_, "server") => Finding::fails(&member.name, "is not a Swarm manager yet"),
        _ => Finding::fails(&member.name, "is not in the Swarm yet"),
    };
    Some(finding.evidence(said))
}
