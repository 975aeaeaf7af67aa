//! Lets a node return after any time (safety.md, L5 and T14). The leader keeps the unreachable members that the
//! cluster is waiting for, and records the others before it removes them, so that they may join again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterTime, Member, MemberStatus, NodeId, Role};
use swarmer_core::state::epoch::Epoch;
use swarmer_core::state::{Record, State};

use crate::volumes::VOLUMES;

pub const ABSENT: Record<AbsentNodes> = Record::new("absent-nodes");
/// Machines that an autoscaling group has deleted never return, so the oldest entries are dropped.
const MOST: usize = 1000;

/// The nodes that were removed while they were unreachable. A removed node without an entry stays out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AbsentNodes {
    pub nodes: BTreeMap<NodeId, AbsentNode>,
    /// The members that have stayed after the timeout.
    pub awaited: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AbsentNode {
    pub name: String,
    pub since: ClusterTime,
    /// An operator has removed the node. The entry remains, so that a concurrent timeout cannot readmit the node.
    pub is_barred: bool,
}

/// A server's answer to a node that cannot reach the leader. It is encoded with postcard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readmission {
    /// The server knows of no removal, or has no quorum.
    Unknown,
    Granted,
    Barred,
}

/// Whether a member stays although it has been unreachable for longer than `timing.reap`.
pub fn is_awaited(state: &State, member: &Member, voters: &BTreeSet<NodeId>) -> bool {
    if member.status != MemberStatus::Failed {
        return false;
    }
    if member.role == Role::Worker {
        return state
            .get(VOLUMES)
            .is_ok_and(|all| all.volumes.values().any(|volume| volume.is_on(member.id)));
    }
    let has_failed = |id: &&NodeId| {
        state
            .member(**id)
            .is_none_or(|member| member.status == MemberStatus::Failed)
    };
    let working = voters.len() - voters.iter().filter(has_failed).count();
    // A server that was replaced has lost its vote. Other servers go only if that makes the quorum smaller.
    voters.contains(&member.id) && working / 2 == voters.len() / 2
}

/// Whether a member has been unreachable for longer than `timing.reap`. New volumes no longer wait for its report.
pub fn is_overdue(state: &State, member: &Member) -> bool {
    member.status == MemberStatus::Failed
        && state
            .get(ABSENT)
            .is_ok_and(|absent| absent.awaited.contains(&member.id))
}

/// Whether a server in the epoch `own` may decide about a node in the epoch `theirs`. After a recovery, the old servers
/// may still run, and must not lure the recovered cluster's nodes back (E2).
pub fn has_authority(own: Epoch, theirs: Epoch) -> bool {
    theirs == own || theirs.number < own.number
}

impl AbsentNodes {
    /// Records a member that is about to be removed after the timeout.
    pub fn add(&mut self, member: &Member) -> &mut AbsentNode {
        if self.nodes.len() >= MOST
            && let Some((&oldest, _)) = self.nodes.iter().min_by_key(|(_, node)| node.since)
        {
            self.nodes.remove(&oldest);
        }
        self.nodes.entry(member.id).or_insert_with(|| AbsentNode {
            name: member.name.to_string(),
            since: member.since,
            is_barred: false,
        })
    }

    /// The node with this name or ID that could still rejoin.
    pub fn find(&self, name_or_id: &str) -> Option<(NodeId, &AbsentNode)> {
        let mut nodes = self.nodes.iter().filter(|(_, node)| !node.is_barred);
        let found = nodes.find(|(id, node)| {
            node.name.eq_ignore_ascii_case(name_or_id) || id.to_string() == name_or_id
        });
        found.map(|(id, node)| (*id, node))
    }

    /// Forgets the nodes that have returned, and those whose name now belongs to another node.
    pub fn prune(&mut self, state: &State) {
        self.awaited.retain(|id| {
            state
                .member(*id)
                .is_some_and(|member| member.status == MemberStatus::Failed)
        });
        self.nodes.retain(|id, node| {
            let holder = state.member_named(&node.name);
            holder.is_none_or(|holder| holder.id == *id && holder.status == MemberStatus::Failed)
        });
    }

    pub fn readmission(&self, state: &State, id: NodeId) -> Readmission {
        match self.nodes.get(&id) {
            _ if !state.is_fenced(id) => Readmission::Unknown,
            Some(node) if !node.is_barred && state.member_named(&node.name).is_none() => {
                Readmission::Granted
            }
            _ => Readmission::Barred,
        }
    }
}
