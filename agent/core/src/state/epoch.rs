//! The record of the newest recovery, and the epoch that it began.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::{Member, NewEvent, NodeId, Op, Role, Subject, UnixMillis};
use crate::state::{Record, RecordError, State};

pub const RECOVERY: Record<Recovery> = Record::new("recovery");

/// Each epoch has 2^40 Raft indexes. JSON numbers can represent the indexes of the first 8,191 recoveries exactly.
const INDEX_BITS: u32 = 40;

/// Identifies a history of the cluster; the greater one is newer. The default is that of a cluster that was never
/// recovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Epoch {
    pub number: u64,
    /// It orders two recoveries that did not know of each other.
    pub time: UnixMillis,
    /// A random number.
    pub id: u64,
}

impl Epoch {
    /// The Raft index at which this epoch begins.
    pub fn first_index(self) -> u64 {
        self.number << INDEX_BITS
    }
}

/// The first index of the epoch that `index` belongs to.
pub fn first_index(index: u64) -> u64 {
    index >> INDEX_BITS << INDEX_BITS
}

/// The epoch of the history that a server's state belongs to.
pub fn epoch_of(state: &State) -> Epoch {
    let recovery = state.find(RECOVERY).ok().flatten();
    recovery.map_or_default(|recovery| recovery.epoch)
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.number, self.time, self.id)
    }
}

impl FromStr for Epoch {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let numbers: Result<Vec<u64>, _> = text.split('-').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[number, time, id]) => Ok(Self {
                number,
                time: UnixMillis(time),
                id,
            }),
            _ => Err(()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub epoch: Epoch,
    /// The name of the server whose log the epoch continues.
    pub by: String,
    /// The ID of that server.
    pub node: NodeId,
    /// The servers that stay members, with their RPC addresses.
    pub kept: BTreeMap<NodeId, SocketAddr>,
    /// The servers that this recovery and earlier ones have removed.
    pub former: BTreeMap<NodeId, FormerServer>,
    /// The addresses of the original cluster's nodes, if this cluster is the rehearsal of a restore (safety.md, E4).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub isolated_from: BTreeSet<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerServer {
    pub name: String,
    /// Where the leader looks for the server. A restored cluster has none, so that a restore drill never disturbs
    /// the original cluster.
    pub address: Option<SocketAddr>,
}

impl Recovery {
    pub fn is_rehearsal(&self) -> bool {
        !self.isolated_from.is_empty()
    }

    /// Builds the recovery with which the server `me` begins the epoch after `newest`. The recovery removes the servers
    /// of `state` that are not in `kept`.
    pub fn after(
        state: &State,
        newest: Epoch,
        me: &Member,
        kept: BTreeMap<NodeId, SocketAddr>,
        (time, id): (UnixMillis, u64),
    ) -> Self {
        let earlier = state.find(RECOVERY).ok().flatten();
        let (mut former, isolated_from) =
            earlier.map_or_default(|recovery| (recovery.former, recovery.isolated_from));
        let is_lost =
            |member: &Member| member.role == Role::Server && !kept.contains_key(&member.id);
        for lost in state.members().filter(|member| is_lost(member)) {
            let name = lost.name.to_string();
            let address = Some(lost.rpc());
            former.insert(lost.id, FormerServer { name, address });
        }
        let number = newest.max(epoch_of(state)).number + 1;
        Self {
            epoch: Epoch { number, time, id },
            by: me.name.to_string(),
            node: me.id,
            kept,
            former,
            isolated_from,
        }
    }

    /// The recovery with which a cluster that is restored from a backup begins. `me` is its only server.
    pub fn of_restore(
        state: &State,
        newest: Epoch,
        me: &Member,
        time: UnixMillis,
        random: u64,
    ) -> Self {
        let kept = BTreeMap::from([(me.id, me.rpc())]);
        let mut recovery = Self::after(state, newest, me, kept, (time, random));
        for server in recovery.former.values_mut() {
            server.address = None;
        }
        recovery
    }
}

impl State {
    /// Turns this state into the first state of the recovery's epoch.
    pub fn recover(&mut self, recovery: &Recovery) -> Result<(), RecordError> {
        let Recovery {
            epoch, by, kept, ..
        } = recovery;
        let seen = format!("writes after Raft index {} are lost", self.index());
        let what = format!("the cluster was recovered on {by}");
        let event = NewEvent::new(Subject::Cluster, what, seen);
        let records = vec![RECOVERY.put(Some(recovery), None)?, Op::Event(event.into())];
        let is_kept = |server| kept.contains_key(&server);
        self.begin_epoch(epoch.first_index(), epoch.time, is_kept, records);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_are_ordered_by_number_then_time_and_survive_as_text() {
        let epoch = |number, time, id| Epoch { number, time, id };
        let ordered = [
            Epoch::default(),
            epoch(1, UnixMillis(5), 9),
            epoch(1, UnixMillis(6), 0),
            epoch(2, UnixMillis(1), 1),
        ];
        assert!(ordered.is_sorted());
        for one in ordered {
            assert_eq!(one.to_string().parse(), Ok(one));
            assert_eq!(first_index(one.first_index() + 77), one.first_index());
        }
        for wrong in ["", "1-2", "1-2-3-4", "1-2-x", "-1-2-3"] {
            assert_eq!(wrong.parse::<Epoch>(), Err(()), "{wrong}");
        }
    }
}
