//! The Docker Engines, and the Swarm that they form.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_core::model::{
    ClusterStatus, Finding, FindingCode, FindingSubject, MemberSummary, is_alive, list,
};

use super::{alive, heard, list_of};
use crate::facts;
use crate::spec::swarm::{EngineRole, host};
use crate::swarm::Waiting;

/// The time that the servers get to replicate a new snapshot of the Swarm's state.
const COPY_TAKES: Duration = Duration::from_mins(1);
/// The time for which a server may fail to take a snapshot before that is reported.
const COPY_FAILS: Duration = Duration::from_mins(5);

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let managers: Vec<&MemberSummary> = managers(status).collect();
    let cut_off: Vec<&str> = heard(status)
        .filter(|member| role_of(member) == EngineRole::NoQuorum && !has_unknown_swarm(member))
        .map(|member| member.name.as_str())
        .collect();
    let not_recovered =
        heard(status).map(|member| (member, member.reported(facts::SWARM_NOT_RECOVERED)));
    let not_recovered = not_recovered.filter(|(_, why)| !why.is_empty());
    let not_recovered: Vec<_> = not_recovered.collect();
    if managers.is_empty() && !(cut_off.is_empty() && not_recovered.is_empty()) {
        return vec![no_leader(&cut_off, &not_recovered)];
    }
    let mut findings: Vec<Finding> = heard(status).filter_map(engine).collect();
    if !managers.is_empty() {
        findings.extend(copies(status));
        findings.extend(not_copied(status));
        findings.extend(locked(status));
        findings.extend(hides(&managers));
        findings.extend(heard(status).filter_map(|member| former_address(status, member)));
        findings.extend(heard(status).filter_map(|member| paused(&managers, member)));
    }
    findings
}

/// The services with too few running tasks. Only the Swarm's leader reports them.
pub(super) fn missing_tasks(status: &ClusterStatus) -> Vec<Finding> {
    managers(status).flat_map(services).collect()
}

fn managers(status: &ClusterStatus) -> impl Iterator<Item = &MemberSummary> {
    heard(status).filter(|member| role_of(member) == EngineRole::Manager)
}

fn services(manager: &MemberSummary) -> Vec<Finding> {
    let lacking = manager.reported(facts::SWARM_LACKS);
    let lacking = lacking.iter().filter_map(|entry| entry.rsplit_once('='));
    lacking
        .map(|(name, tasks)| {
            let code = if tasks.starts_with("0/") {
                FindingCode::ServiceNoTasks
            } else {
                FindingCode::ServiceTasksMissing
            };
            let tasks = tasks.replace('/', " of ");
            Finding::fails(code, name, format!("has {tasks} tasks running"))
                .next(format!("Run `swarmer ps {name}` to see why."))
        })
        .collect()
}

/// The services that would be down with one node, although they have several replicas.
pub(super) fn crowded_services(status: &ClusterStatus) -> Vec<Finding> {
    let entries = heard(status).flat_map(|member| member.reported(facts::SWARM_CROWDED));
    let entries: BTreeSet<String> = entries.collect();
    let findings = entries.into_iter().filter_map(|entry| {
        let (name, node) = entry.rsplit_once('=')?;
        let node = &heard(status)
            .find(|member| member.reported(facts::SWARM_NODE) == node)?
            .name;
        let finding = Finding::warns(
            FindingCode::ServiceOnOneNode,
            name,
            format!("has all its replicas on {node}"),
        )
        .evidence("Another node could run a replica, but Swarm never moves a running task.")
        .cost(format!(
            "If {node} fails, the service is down until new tasks have started."
        ));
        Some(finding.next(format!(
            "Run `swarmer restart {name}` to spread the replicas, one at a time."
        )))
    });
    findings.collect()
}

/// Warns unless two servers, or the only live one, have the newest snapshot of the Swarm's state.
fn copies(status: &ClusterStatus) -> Option<Finding> {
    let servers = status.servers().filter(|member| is_alive(member));
    let (newest, made) = status.swarm.copy.clone().unwrap_or_default();
    let having = servers
        .clone()
        .filter(|server| !newest.is_empty() && server.reported(facts::SWARM_COPY) == newest);
    let having = having.count();
    if having >= servers.count().min(2) || status.time - made < COPY_TAKES {
        return None;
    }
    let (code, problem) = match having {
        0 => (
            FindingCode::SwarmSnapshotMissing,
            "has no snapshot of its state",
        ),
        _ => (
            FindingCode::SwarmSnapshotSingle,
            "has its latest snapshot on only one server",
        ),
    };
    Some(
        Finding::warns(code, FindingSubject::Swarm, problem)
            .cost("If all Swarm managers are lost, the Swarm's services and secrets are lost with them.")
            .next("Run `journalctl -u swarmer` on the servers to see why snapshots are missing."),
    )
}

/// Warns if the Swarm has changed since its newest snapshot, and no new snapshot can be taken.
fn not_copied(status: &ClusterStatus) -> Option<Finding> {
    let newest = status
        .swarm
        .copy
        .as_ref()
        .map(|(digest, _)| digest.as_str());
    let mut failing = status.members.iter().filter_map(|server| {
        let since = server.fact(facts::SWARM_NOT_COPIED)?;
        let has_newest = Some(server.reported(facts::SWARM_COPY).as_str()) == newest;
        has_newest.then_some((server, status.time - since))
    });
    let (server, since) = failing.find(|(_, since)| *since >= COPY_FAILS)?;
    Some(
        Finding::warns(FindingCode::SwarmSnapshotOutdated, FindingSubject::Swarm, "has changed since its latest snapshot")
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
        Finding::warns(FindingCode::SwarmLocked, FindingSubject::Swarm, "has locked managers")
            .cost("A locked Swarm cannot be recovered after it loses its quorum, and each manager that restarts waits for the unlock key.")
            .next("To disable autolock, run `docker swarm update --autolock=false` on a server.")
    })
}

/// The Swarm goes on listing a manager where it was when it joined.
fn former_address(status: &ClusterStatus, member: &MemberSummary) -> Option<Finding> {
    let listed = listed_address(status, member)?;
    (listed != member.address && status.members.len() > 1).then(|| {
        let problem = format!("is listed in the Swarm at {listed}, which is not its address");
        Finding::warns(FindingCode::SwarmAddressOutdated, &member.name, problem)
            .cost("Other Docker Engines try to reach this manager at the old address.")
            .next(match status.swarm.managers.len() {
                1 => "Add another server: Docker can only correct the address when the Swarm has other managers.",
                _ => "The node's agent corrects the address as soon as the other managers are healthy.",
            })
    })
}

/// The address at which the Swarm lists the member as a manager.
fn listed_address<'s>(status: &'s ClusterStatus, member: &MemberSummary) -> Option<&'s str> {
    let node = member.reported(facts::SWARM_NODE);
    status.swarm.managers.get(&node).map(|listed| host(listed))
}

/// The voting servers that the Swarm does not list as managers at their present addresses. Such an engine is about to
/// be promoted, or to rejoin the Swarm and restart its containers, even if its last report was healthy.
pub fn unsettled_managers(status: &ClusterStatus) -> Vec<Finding> {
    let voters = || alive(status).filter(|member| member.voter);
    if voters().count() < 3 {
        return Vec::new();
    }
    let problem = "is not yet a Swarm manager at its address";
    voters()
        .filter(|voter| !voter.reported(facts::SWARM_NODE).is_empty())
        .filter(|voter| listed_address(status, voter) != Some(&voter.address))
        .map(|voter| Finding::warns(FindingCode::SwarmAddressOutdated, &voter.name, problem))
        .collect()
}

/// Networks of the Swarm with addresses that the site uses, too.
fn hides(managers: &[&MemberSummary]) -> Option<Finding> {
    let reported: BTreeSet<String> = managers
        .iter()
        .flat_map(|manager| manager.reported(facts::SWARM_HIDES))
        .collect();
    let named = reported.iter().map(|entry| entry.replacen('=', " has ", 1));
    (!reported.is_empty()).then(|| {
        Finding::warns(FindingCode::SwarmNetworksOverlap, FindingSubject::Swarm, "has networks that overlap with addresses used outside Docker")
            .evidence(format!("{}.", list_of(named)))
            .cost("Containers in these networks cannot reach outside hosts at these addresses.")
            .next("Give each of these networks another subnet in its Compose file (`ipam`), and deploy its stack again.")
    })
}

/// Warns about a node that is still paused after it was unreachable.
fn paused(managers: &[&MemberSummary], member: &MemberSummary) -> Option<Finding> {
    let node = member.reported(facts::SWARM_NODE);
    let is_paused =
        |manager: &&MemberSummary| manager.reported(facts::SWARM_PAUSED).contains(&node);
    managers.iter().any(is_paused).then(|| {
        Finding::warns(FindingCode::NodePaused, &member.name, "is paused in the Swarm because it was unreachable")
            .cost("No new container starts on this node until its old containers have stopped and its volumes have been checked. This prevents a second writer, and a start on outdated data.")
            .next("The node is resumed automatically. If it stays paused, check that `docker ps` and `docker volume ls` answer on it.")
    })
}

fn has_unknown_swarm(member: &MemberSummary) -> bool {
    member.reported(facts::SWARM) == Waiting::UnknownSwarm.to_string()
}

fn unknown_swarm(name: &str) -> Finding {
    Finding::fails(FindingCode::EngineInOldSwarm, name, "has an engine that waits for the quorum of an earlier Swarm")
        .evidence("The engine is a manager of a Swarm that this agent did not create or join, and too few of that Swarm's managers are running.")
        .steps([
            "Start that Swarm's other managers.".to_owned(),
            format!("If they are lost and you need its services and secrets, run `docker swarm init --force-new-cluster` on {name}. To delete them instead, run `docker swarm leave --force` on {name}."),
            format!("If you have kept them and the cluster has another Swarm, run `swarmer swarm adopt {name}`."),
        ])
}

/// The role that a node reports. A node that has not reported one yet is starting.
fn role_of(member: &MemberSummary) -> EngineRole {
    member
        .fact(facts::ENGINE_ROLE)
        .unwrap_or(EngineRole::Starting)
}

/// `not_recovered` has the servers that could recover the Swarm, each with the reason why it does not.
fn no_leader(managers: &[&str], not_recovered: &[(&MemberSummary, String)]) -> Finding {
    let evidence = match managers {
        [] => "None of the Swarm managers responds.".to_owned(),
        some => format!("{} cannot reach enough other managers.", list(some)),
    };
    let why = not_recovered.iter();
    let why: Vec<String> = why
        .map(|(member, why)| format!("{} is not recovering the Swarm yet: {why}.", member.name))
        .collect();
    Finding::fails(
        FindingCode::SwarmNoLeader,
        FindingSubject::Swarm,
        "has no leader",
    )
    .evidence(evidence)
    .cost("No container is started, moved or updated. Those that are running are not stopped.")
    .next(match &why[..] {
        [] => "The Swarm is being recovered automatically.".to_owned(),
        _ => why.join(" "),
    })
}

fn engine(member: &MemberSummary) -> Option<Finding> {
    let fails = |code: FindingCode, problem: &str| Finding::fails(code, &member.name, problem);
    let finding = match role_of(member) {
        EngineRole::Off | EngineRole::Manager | EngineRole::Left => return None,
        EngineRole::Worker if !member.voter => return None,
        EngineRole::Unreachable => fails(
            FindingCode::EngineNotAnswering,
            "has a Docker Engine that does not answer",
        )
        .cost("No container can be started on this node.")
        .next("Run `systemctl status docker` on the node to see why."),
        EngineRole::NoQuorum if has_unknown_swarm(member) => {
            return Some(unknown_swarm(&member.name));
        }
        EngineRole::Blocked => fails(
            FindingCode::EngineOutsideSwarm,
            "has an engine that is not in the Swarm",
        ),
        _ if member.is_server() => {
            fails(FindingCode::NodeNotManagerYet, "is not a Swarm manager yet")
        }
        _ => fails(FindingCode::NodeNotInSwarmYet, "is not in the Swarm yet"),
    };
    Some(finding.evidence(member.reported(facts::SWARM)))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{report, whole};
    use super::*;

    #[test]
    fn a_voter_is_settled_when_it_manages_the_swarm_at_its_address() {
        for (voters, listed, expected) in [
            (3, &[(1, 1), (2, 2), (3, 3)][..], vec![]),
            (3, &[(1, 9), (2, 2)], vec!["s1", "s3"]),
            (3, &[(2, 2), (3, 3)], vec!["s1"]),
            // A single manager cannot correct its address.
            (1, &[(1, 9)], vec![]),
        ] {
            let mut status = whole();
            status.members.truncate(voters);
            for (number, voter) in (1..).zip(&mut status.members) {
                voter.address = format!("10.0.0.{number}");
                report(voter, facts::SWARM_NODE, &format!("n{number}"));
            }
            let managers = listed
                .iter()
                .map(|(node, at)| (format!("n{node}"), format!("10.0.0.{at}:2377")));
            status.swarm.managers = managers.collect();
            let found = unsettled_managers(&status);
            let names = Vec::from_iter(found.iter().map(|finding| finding.subject.to_string()));
            assert_eq!(names, expected, "{listed:?}");
        }
    }

    #[test]
    fn only_a_voting_server_must_be_a_manager() {
        let mut status = whole();
        let server = &mut status.members[2];
        report(server, facts::ENGINE_ROLE, "worker");
        assert!(engine(server).is_some());
        server.voter = false;
        assert!(engine(server).is_none());
    }

    #[test]
    fn an_engine_that_waits_for_an_earlier_swarm_gets_the_next_step() {
        for servers in [1, 3] {
            let mut status = whole();
            for server in &mut status.members[..servers] {
                report(server, facts::ENGINE_ROLE, "no-quorum");
                report(server, facts::SWARM, &Waiting::UnknownSwarm.to_string());
            }
            let found = findings(&status);
            assert_eq!(found.len(), servers);
            assert!(found[0].next.contains("swarmer swarm adopt s1"));
        }
    }
}
