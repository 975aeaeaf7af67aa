//! What it costs the others when a node leaves the cluster or is removed from it.

use swarmer_core::model::{ClusterStatus, Impact, MemberSummary, is_alive, list};

use crate::facts;
use crate::spec::swarm::EngineRole;
use crate::volumes::replication::promotion_cost;
use crate::volumes::{local, pinned, unmovable};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The node leaves by itself: another server can take its place first.
    Leaves,
    /// The others remove it at once.
    IsRemoved,
}

/// What is lost for good, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Cluster,
    Quorum,
    Swarm,
}

struct Cost {
    loss: Option<Loss>,
    text: String,
}

/// `only_there`: the services that run on no other node.
pub fn impact(status: &ClusterStatus, node: &str, only_there: &[&str], how: Removal) -> Impact {
    let mut costs = Vec::new();
    if let Some(member) = status.member_named(node) {
        costs.extend(without_server(status, member, how));
        costs.extend(without_manager(status, member));
        costs.extend(without_images(status, member));
        costs.extend(without_owner(status, member, how));
        if !only_there.is_empty() {
            let services = list(only_there);
            costs.push(Cost::small(format!("No other node runs {services}.")));
        }
        let mut volumes = local::only_on(status, node);
        for moved in pinned(status) {
            let owner = &moved.owner;
            let former = volumes.extract_if(.., |name| *name == moved.name && moved.node.is_some());
            costs.extend(former.map(|name| Cost::small(format!("Volume {name} is on {owner} now. Any writes that only its former copy on {node} has are lost."))));
        }
        if !volumes.is_empty() {
            let volumes: Vec<&str> = volumes.iter().map(String::as_str).collect();
            let volumes = list(&volumes);
            costs.push(Cost::small(format!(
                "No other node has the data in the Docker volumes of {node}: {volumes}."
            )));
        }
        for data in unmovable::lost_with(status, member) {
            costs.push(Cost::small(format!(
                "No other node has the data in {data}."
            )));
        }
        if how == Removal::IsRemoved && is_alive(member) {
            costs.push(Cost::small(format!(
                "{node} is still reachable: use `swarmer leave {node}` to let it leave gracefully."
            )));
        }
    }
    costs.sort_by_key(|cost| (cost.loss.is_none(), cost.loss));
    let gravest = costs.first().and_then(|cost| cost.loss);
    Impact {
        node: node.to_owned(),
        costs: costs.into_iter().map(|cost| cost.text).collect(),
        loses: gravest.map(|loss| loss.as_str().to_owned()),
    }
}

/// Whether the gravest loss is the servers' quorum.
pub fn loses_quorum(impact: &Impact) -> bool {
    impact.loses.as_deref() == Some(Loss::Quorum.as_str())
}

/// Whether this node keeps images, and no other server has a copy of every image.
pub fn may_have_last_copies(status: &ClusterStatus, server: &MemberSummary) -> bool {
    let mut others = status.members.iter();
    let others_have_all = others.any(|other| {
        other.name != server.name && is_alive(other) && other.fact(facts::IMAGES_MISSING) == Some(0)
    });
    server.report.contains_key(facts::IMAGES_MISSING.key) && !others_have_all
}

/// A server whose copies are complete may be the only one with some images.
fn without_images(status: &ClusterStatus, server: &MemberSummary) -> Option<Cost> {
    may_have_last_copies(status, server).then(|| {
        let name = &server.name;
        Cost::small(format!("No other server has a replica of every image yet: images that are only on the disk of {name} are lost."))
    })
}

/// What becomes of the volumes that are pinned to the node, or have their standby there.
fn without_owner(status: &ClusterStatus, node: &MemberSummary, how: Removal) -> Vec<Cost> {
    let texts = pinned(status).into_iter().filter_map(|volume| {
        let name = &volume.name;
        let loss = volume.loss(status.time);
        let is_owner = volume.node == Some(node.id);
        let node = &node.name;
        let replication = volume.replication.clone().unwrap_or_default();
        let standby = &replication.standby;
        Some(match how {
            _ if standby == node => format!("Volume {name} has its standby on {node}, and cannot fail over until another node is in sync."),
            _ if !is_owner => return None,
            _ if replication.enabled && replication.risk.is_none() => format!("Volume {name} continues on its standby {standby}, and cannot fail over until another node is in sync."),
            Removal::Leaves => format!("Volume {name} moves to another node first. Keep {node} running until it has left the cluster; otherwise only the volume's backups remain. {loss}"),
            Removal::IsRemoved if replication.usable.contains(standby) => format!("Volume {name} stays down until you run `swarmer volume promote {name} {standby}`. {}", promotion_cost(&volume, &replication, standby, status.time)),
            Removal::IsRemoved => format!("Volume {name} is lost with {node}. {loss}"),
        })
    });
    texts.map(Cost::small).collect()
}

/// What the other servers can do without this one.
fn without_server(status: &ClusterStatus, server: &MemberSummary, how: Removal) -> Option<Cost> {
    if !server.is_server() {
        return None;
    }
    let name = &server.name;
    let others = status.servers().filter(|other| other.name != *name);
    let (voters, spare): (Vec<_>, Vec<_>) = others.partition(|other| other.voter);
    if voters.is_empty() && spare.is_empty() {
        let text = format!(
            "{name} is the cluster's only server: removing it destroys the cluster, including the key/value store, the tokens and the CA."
        );
        return Some(Cost::loss(Loss::Cluster, text));
    }
    if status.leader.is_none() || status.problem.is_some() {
        let text = format!(
            "The cluster has no leader now. Without the vote of {name}, it may never be able to elect one again."
        );
        return Some(Cost::loss(Loss::Quorum, text));
    }
    if !server.voter {
        return None;
    }
    // A node that is removed is cut off at once, before another server can take its place.
    let places = match how {
        Removal::Leaves => usize::try_from(status.expect.unwrap_or(0)).unwrap_or(0),
        Removal::IsRemoved => 0,
    };
    let free = places.saturating_sub(voters.len());
    let joining = spare.into_iter().filter(|other| is_alive(other)).take(free);
    let rest: Vec<_> = voters.into_iter().chain(joining).collect();
    let vote = match rest.len() {
        1 => "1 voting server remains".to_owned(),
        more => format!("{more} voting servers remain"),
    };
    Some(match may_fail(&rest, is_alive) {
        Ok(more) => Cost::small(format!("Afterwards {vote}, of which {more} may fail.")),
        Err(why) => Cost::loss(
            Loss::Quorum,
            format!(
                "The cluster loses its quorum: afterwards {vote}, {why}. Without a leader nothing can be written."
            ),
        ),
    })
}

/// What the Docker Swarm can do without this node's engine.
fn without_manager(status: &ClusterStatus, node: &MemberSummary) -> Option<Cost> {
    // The Swarm gives up an unreachable manager when its server has lost its vote.
    let manages = |member: &MemberSummary| {
        let role = member.fact(facts::ENGINE_ROLE);
        matches!(role, Some(EngineRole::Manager | EngineRole::NoQuorum))
            && (is_alive(member) || member.voter)
    };
    if !manages(node) {
        return None;
    }
    let others = status.members.iter();
    let is_stopped = |member: &MemberSummary| {
        member.voter && member.fact(facts::ENGINE_ROLE) == Some(EngineRole::Unreachable)
    };
    let others =
        others.filter(|other| (manages(other) || is_stopped(other)) && other.name != node.name);
    let rest: Vec<_> = others.collect();
    let managers = match rest.len() {
        0 => {
            let text = format!(
                "{} is the Docker Swarm's only manager: removing it destroys the Swarm and its services.",
                node.name
            );
            return Some(Cost::loss(Loss::Swarm, text));
        }
        1 => "1 manager".to_owned(),
        more => format!("{more} managers"),
    };
    Some(
        match may_fail(&rest, |other| is_alive(other) && !is_stopped(other)) {
            Ok(more) => Cost::small(format!(
                "The Docker Swarm keeps {managers}, of which {more} may fail without losing the quorum."
            )),
            Err(why) => Cost::loss(
                Loss::Swarm,
                format!(
                    "The Docker Swarm loses its quorum: it keeps {managers}, {why}. Without a quorum, its services cannot be changed or moved."
                ),
            ),
        },
    )
}

/// How many more of them may fail, or why they have no majority.
fn may_fail(
    group: &[&MemberSummary],
    answers: impl Fn(&MemberSummary) -> bool,
) -> Result<String, String> {
    let needed = group.len() / 2 + 1;
    let unreachable = group.iter().filter(|member| !answers(member));
    let unreachable: Vec<&str> = unreachable.map(|member| member.name.as_str()).collect();
    match (group.len() - unreachable.len()).checked_sub(needed) {
        Some(0) => Ok("none".to_owned()),
        Some(more) => Ok(more.to_string()),
        None if unreachable.is_empty() => Err(format!("but a quorum needs {needed}")),
        None => Err(format!(
            "but a quorum needs {needed}, and {} {} unreachable",
            list(&unreachable),
            if unreachable.len() == 1 { "is" } else { "are" }
        )),
    }
}

impl Cost {
    fn small(text: String) -> Self {
        Self { loss: None, text }
    }

    fn loss(loss: Loss, text: String) -> Self {
        Self {
            loss: Some(loss),
            text,
        }
    }
}

impl Loss {
    fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Quorum => "quorum",
            Self::Swarm => "swarm",
        }
    }
}

#[cfg(test)]
mod tests;
