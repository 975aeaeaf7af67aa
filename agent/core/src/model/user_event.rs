//! User events, as `consul event` fires them: a name and a small payload for all watchers. They are unrelated to
//! [`super::Event`], which records a change of the cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::id::NodeId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserEvent {
    /// The Raft index of the command that stored the event, or 0 until it is applied.
    pub index: u64,
    /// The random first half of the event's ID.
    pub random: u64,
    pub name: String,
    pub payload: Bytes,
    /// This filter and the next two are regular expressions that select the receiving nodes. An empty one matches all.
    pub node_filter: String,
    pub service_filter: String,
    pub tag_filter: String,
    /// The nodes that matched the filters when the event was fired, or `None` if there is no filter.
    pub nodes: Option<BTreeSet<NodeId>>,
}

impl UserEvent {
    /// The maximum total size of the name, the filters and the payload, in bytes. Serf has the same limit.
    pub const LIMIT: usize = 512;

    /// Returns the event's ID. Clients XOR its two halves to get the index for their next blocking query.
    pub fn id(&self) -> Uuid {
        Uuid::from_u64_pair(self.random, self.random ^ self.index)
    }

    pub fn size(&self) -> usize {
        let filters = [&self.node_filter, &self.service_filter, &self.tag_filter];
        let filters: usize = filters.into_iter().map(String::len).sum();
        filters + self.name.len() + self.payload.len()
    }

    pub fn is_for(&self, node: NodeId) -> bool {
        self.nodes
            .as_ref()
            .is_none_or(|nodes| nodes.contains(&node))
    }
}
