//! The first entry of a new cluster's log: the voters.
//!
//! Every founder writes the same entry, with the smallest founder's id as its leader, before its
//! raft starts. openraft's `initialize` would write a different one on each, so that one log counts
//! as newer than another, and only the founder with the greatest id could get all votes.

use std::collections::BTreeMap;
use std::io;

use openraft::Membership;
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _};
use openraft::type_config::TypeConfigExt as _;
use openraft::vote::RaftLeaderId as _;

use super::log::LogStore;
use super::types::{Entry, LeaderId, LogId, Peer, TypeConfig};
use swarmer_core::model::NodeId;

/// Writes the first entry if the log has neither entries nor a vote, and returns whether it did. The entry is on disk
/// when this function returns.
pub(super) async fn write(
    log: &mut LogStore,
    founders: BTreeMap<NodeId, Peer>,
) -> Result<bool, io::Error> {
    let Some(first) = founders.keys().next().copied() else {
        return Ok(false);
    };
    let begun = log.get_log_state().await?.last_log_id.is_some();
    if begun || log.read_vote().await?.is_some() {
        return Ok(false);
    }
    let id = LogId::new(LeaderId::new(0, first).to_committed(), 0);
    let entry = Entry::new_membership(id, Membership::from(founders));
    let (done, flushed) = TypeConfig::oneshot();
    log.append([entry], IOFlushed::signal(done)).await?;
    flushed.await.map_err(io::Error::other)??;
    Ok(true)
}
