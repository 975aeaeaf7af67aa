//! What happens when nodes of different epochs meet (safety.md, E2 and E3).

use swarmer_core::model::{NodeId, Role};
use swarmer_core::state::epoch::{Epoch, Recovery};

/// A node that opens an RPC connection.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub node: NodeId,
    pub role: Role,
    /// `None` if the caller has stated none.
    pub epoch: Option<Epoch>,
    /// Whether the called node's state lists the caller.
    pub is_member: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongEpoch {
    #[error("the node belongs to the cluster's history from before its recovery")]
    Older,
    #[error("the node knows of a recovery that this node has not followed")]
    Newer,
}

/// Whether a node whose newest known recovery is `known` accepts a connection.
pub fn admit(known: Option<&Recovery>, caller: Caller) -> Result<(), WrongEpoch> {
    let own = known.map_or_default(|known| known.epoch);
    if caller.epoch.is_some_and(|epoch| epoch > own) {
        return Err(WrongEpoch::Newer);
    }
    let Some(known) = known else {
        return Ok(());
    };
    let is_current = match (caller.role, caller.epoch) {
        (Role::Server, Some(epoch)) => epoch == own,
        // No recovery keeps a server that states no epoch, so such a member has joined since. It must be able to report
        // its version.
        (Role::Server, None) => caller.is_member,
        // A worker has no history of its own, and learns the epoch from the state that it follows.
        _ => true,
    };
    if is_current && !known.former.contains_key(&caller.node) {
        Ok(())
    } else {
        Err(WrongEpoch::Older)
    }
}

/// Where a node stands when it hears of a recovery.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    pub node: NodeId,
    pub role: Role,
    pub epoch: Epoch,
    /// Whether the node has a Raft log. A server that has just joined has none.
    pub has_log: bool,
    /// Whether the node's own history has had a leader in the last seconds.
    pub is_working: bool,
    /// Whether the recovering server was removed from this node's cluster, so that its log is outdated.
    pub has_removed_author: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Ignore,
    /// Store the epoch, and take the state from its leader.
    Follow,
    /// Move the Raft directory aside, and join as a new server.
    SetAside,
    /// The old servers have a quorum, and may have writes that an operator wants. They go on until they restart.
    Report,
}

pub fn react(me: Position, recovery: &Recovery) -> Reaction {
    if recovery.epoch <= me.epoch || me.has_removed_author {
        return Reaction::Ignore;
    }
    let is_blank = !me.has_log && !recovery.former.contains_key(&me.node);
    if me.role != Role::Server || is_blank || recovery.kept.contains_key(&me.node) {
        Reaction::Follow
    } else if me.is_working {
        Reaction::Report
    } else {
        Reaction::SetAside
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::state::epoch::FormerServer;

    use super::*;

    const KEPT: NodeId = NodeId::from_u128(1);
    const FORMER: NodeId = NodeId::from_u128(2);
    const OTHER: NodeId = NodeId::from_u128(3);

    fn epoch(number: u64) -> Epoch {
        Epoch {
            number,
            ..Epoch::default()
        }
    }

    fn recovery() -> Recovery {
        let name = "s2".to_owned();
        let address = None;
        Recovery {
            epoch: epoch(1),
            by: "s1".to_owned(),
            node: KEPT,
            kept: [(KEPT, ([192, 0, 2, 1], 8300).into())].into(),
            isolated_from: [].into(),
            former: [(FORMER, FormerServer { name, address })].into(),
        }
    }

    #[test]
    fn e2_a_connection_from_another_epoch_is_refused() {
        use Role::{Server, Worker};
        use WrongEpoch::{Newer, Older};
        for (node, role, stated, is_member, expected) in [
            (KEPT, Server, Some(1), true, Ok(())),
            (KEPT, Server, Some(0), true, Err(Older)),
            (KEPT, Server, Some(2), true, Err(Newer)),
            (FORMER, Server, Some(1), false, Err(Older)),
            (FORMER, Server, None, true, Err(Older)),
            (OTHER, Server, None, true, Ok(())),
            (OTHER, Server, None, false, Err(Older)),
            (OTHER, Worker, None, true, Ok(())),
            (OTHER, Worker, Some(0), true, Ok(())),
            (OTHER, Worker, Some(2), true, Err(Newer)),
        ] {
            let caller = Caller {
                node,
                role,
                epoch: stated.map(epoch),
                is_member,
            };
            assert_eq!(admit(Some(&recovery()), caller), expected, "{caller:?}");
            let never_recovered = admit(None, caller);
            assert_eq!(never_recovered.is_ok(), stated.unwrap_or(0) == 0);
        }
    }

    #[test]
    fn e3_only_a_kept_or_blank_server_follows_a_recovery() {
        type Change = fn(&mut Position);
        let cases: [(Change, Reaction); 9] = [
            (|_| {}, Reaction::SetAside),
            (|me| me.has_log = false, Reaction::SetAside),
            (|me| me.is_working = true, Reaction::Report),
            (|me| me.node = KEPT, Reaction::Follow),
            (|me| me.node = OTHER, Reaction::SetAside),
            (
                |me| {
                    me.node = OTHER;
                    me.has_log = false;
                },
                Reaction::Follow,
            ),
            (
                |me| {
                    me.role = Role::Worker;
                    me.is_working = true;
                },
                Reaction::Follow,
            ),
            (|me| me.epoch = epoch(1), Reaction::Ignore),
            (|me| me.has_removed_author = true, Reaction::Ignore),
        ];
        for (change, expected) in cases {
            let mut me = Position {
                node: FORMER,
                role: Role::Server,
                epoch: Epoch::default(),
                has_log: true,
                is_working: false,
                has_removed_author: false,
            };
            change(&mut me);
            assert_eq!(react(me, &recovery()), expected, "{me:?}");
        }
    }
}
