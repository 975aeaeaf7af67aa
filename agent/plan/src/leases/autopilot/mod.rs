//! Which servers vote in raft (safety.md R10). A new server starts as a learner and becomes a voter
//! when it has caught up and there is a free place. A failed voter is replaced in one change. No
//! change puts the quorum at risk. Voters beyond `expect` are removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use swarmer_core::model::{ClusterTime, Member, MemberStatus, NodeId, Role};

use crate::spec::swarm::EngineRole;

/// A learner whose log is at most this many entries behind has caught up.
pub const CAUGHT_UP: u64 = 100;
/// An engine that has not left the Swarm so long after its server began to leave does not keep the
/// server's vote. A little more than the server itself waits for it.
const ENGINE_LEAVES_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct AutopilotInput<'a> {
    pub leader: NodeId,
    /// How many voters the cluster should have.
    pub expect: usize,
    pub voters: &'a BTreeSet<NodeId>,
    pub learners: &'a BTreeSet<NodeId>,
    pub members: &'a BTreeMap<NodeId, Member>,
    /// Where raft reaches the voters and learners.
    pub addresses: &'a BTreeMap<NodeId, SocketAddr>,
    /// How far behind the leader's log each node is, where known.
    pub behind: &'a BTreeMap<NodeId, u64>,
    /// Leaving servers that keep their vote, as [`keeps_vote`] says.
    pub waiting: &'a BTreeSet<NodeId>,
}

/// Whether a server that leaves the cluster still needs its vote: its engine has to leave the Swarm
/// first, and its agent can see to that only while the log is replicated to it. `engine`: what it
/// reports; `in_swarm`: its engine is recorded as a node of the Swarm. The report comes first,
/// since the Swarm may remove a node while its engine still has to run `swarm leave`.
pub fn keeps_vote(
    member: &Member,
    engine: Option<EngineRole>,
    in_swarm: bool,
    now: ClusterTime,
) -> bool {
    let has_left = match engine {
        Some(
            EngineRole::Off | EngineRole::Unreachable | EngineRole::Blocked | EngineRole::Left,
        ) => true,
        Some(_) => false,
        None => !in_swarm,
    };
    let leaves = member.role == Role::Server && member.status == MemberStatus::Leaving;
    leaves && !has_left && now.since(member.since) < ENGINE_LEAVES_WITHIN
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    AddLearner(NodeId),
    /// Reach a node where its row says that it is.
    SetAddress(NodeId),
    /// Stop replicating to a node that is leaving, or is no member.
    RemoveLearner(NodeId),
    /// Make these the voters, in one joint change.
    SetVoters(BTreeSet<NodeId>),
    /// To this voter, since the leader leaves the cluster.
    TransferLeadership(NodeId),
}

/// Decides the next change, if any.
pub fn plan(view: &AutopilotInput<'_>) -> Option<Step> {
    let status = |node: &NodeId| view.members.get(node).map(|member| member.status);
    let known = |node: &NodeId| view.voters.contains(node) || view.learners.contains(node);
    let mut members = view.members.values();
    let new = members.find(|member| member.is_live_server() && !known(&member.id));
    if let Some(member) = new {
        return Some(Step::AddLearner(member.id));
    }
    let mut addresses = view.addresses.iter();
    let moved = addresses.find(|(node, at)| {
        let member = view.members.get(*node);
        member.is_some_and(|member| member.rpc() != **at)
    });
    if let Some((node, _)) = moved {
        return Some(Step::SetAddress(*node));
    }
    let alive = |node: &NodeId| status(node) == Some(MemberStatus::Alive);
    let failed = |node: &NodeId| {
        matches!(
            status(node),
            None | Some(MemberStatus::Failed | MemberStatus::Leaving)
        )
    };
    let ready: Vec<NodeId> = view
        .learners
        .iter()
        .copied()
        .filter(|node| alive(node))
        .filter(|node| {
            view.behind
                .get(node)
                .is_some_and(|behind| *behind <= CAUGHT_UP)
        })
        .collect();
    let removable = view
        .voters
        .iter()
        .copied()
        .find(|node| failed(node) && !view.waiting.contains(node) && *node != view.leader);
    if let (Some(old), Some(new)) = (removable, ready.first()) {
        let mut voters = view.voters.clone();
        voters.remove(&old);
        voters.insert(*new);
        return Some(Step::SetVoters(voters));
    }
    if let Some(new) = ready.first()
        && view.voters.len() < view.expect
    {
        let mut voters = view.voters.clone();
        voters.insert(*new);
        return Some(Step::SetVoters(voters));
    }
    if !view.waiting.is_disjoint(view.voters) {
        return None;
    }
    let successor = ready.first().copied();
    if let Some(step) = replace_last_voter(view, successor, &status) {
        return Some(step);
    }
    if let Some(step) = remove_surplus(view, &alive) {
        return Some(step);
    }
    if let Some(step) = remove_without_replacement(view, &status, &alive) {
        return Some(step);
    }
    let mut free = view.learners.difference(view.waiting);
    free.find(|node| matches!(status(node), None | Some(MemberStatus::Leaving)))
        .map(|node| Step::RemoveLearner(*node))
}

/// The only voter leaves. It can't transfer leadership to a learner, so the learner replaces it in
/// one change, and the leader steps down when that is committed.
fn replace_last_voter(
    view: &AutopilotInput<'_>,
    successor: Option<NodeId>,
    status: &impl Fn(&NodeId) -> Option<MemberStatus>,
) -> Option<Step> {
    let alone = view.voters.len() == 1 && view.voters.contains(&view.leader);
    let leaves = status(&view.leader) == Some(MemberStatus::Leaving);
    (alone && leaves).then(|| successor.map(|node| Step::SetVoters([node].into())))?
}

/// After `expect` was lowered, voters beyond it are removed one at a time: failed ones first, then
/// those with the highest ids, never the leader, and only if a majority of the rest is alive.
fn remove_surplus(view: &AutopilotInput<'_>, alive: &impl Fn(&NodeId) -> bool) -> Option<Step> {
    if view.voters.len() <= view.expect.max(1) {
        return None;
    }
    let others = view.voters.iter().filter(|node| **node != view.leader);
    let removed = others.max_by_key(|node| (!alive(node), **node))?;
    let mut rest = view.voters.clone();
    rest.remove(removed);
    let alive_count = rest.iter().filter(|node| alive(node)).count();
    (alive_count * 2 > rest.len()).then_some(Step::SetVoters(rest))
}

/// A voter that leaves or is no longer a member is removed even without a replacement, if a
/// majority of the rest is alive. A failed one stays a voter until there is a replacement.
fn remove_without_replacement(
    view: &AutopilotInput<'_>,
    status: &impl Fn(&NodeId) -> Option<MemberStatus>,
    alive: &impl Fn(&NodeId) -> bool,
) -> Option<Step> {
    let leaves = |node: &NodeId| matches!(status(node), None | Some(MemberStatus::Leaving));
    let old = view.voters.iter().copied().find(|node| leaves(node))?;
    let rest: BTreeSet<NodeId> = view
        .voters
        .iter()
        .copied()
        .filter(|node| *node != old)
        .collect();
    let alive_count = rest.iter().filter(|node| alive(node)).count();
    if rest.is_empty() || alive_count < rest.len() / 2 + 1 {
        return None;
    }
    if old == view.leader {
        let successor = rest
            .iter()
            .filter(|node| alive(node))
            .min_by_key(|node| view.behind.get(node).copied().unwrap_or(u64::MAX))?;
        return Some(Step::TransferLeadership(*successor));
    }
    Some(Step::SetVoters(rest))
}

#[cfg(test)]
mod tests;
