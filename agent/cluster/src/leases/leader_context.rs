//! The context and errors that the leader's background loops share.

use std::sync::Arc;

use crate::raft::handle::{ProposeError, Raft};
use crate::raft::leader_memory::LeaderMemory;
use crate::store::Store;
use swarmer_core::model::{Op, Refusal, Reply};
use swarmer_core::state::RecordError;
use swarmer_runtime::task::{Next, RoundResult, clock};

#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error("cannot commit: {0}")]
    Propose(#[from] ProposeError),
    #[error("timed out waiting for a quorum of servers to respond")]
    NoQuorum,
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// The handles that a server needs to act as the leader.
#[derive(Clone)]
pub struct LeaderContext {
    pub store: Arc<Store>,
    pub raft: Raft,
    pub memory: Arc<LeaderMemory>,
}

/// Ignores the errors of a round that lost the leadership or the quorum. Either another server leads now, or
/// `leader_log` reports the lost quorum.
pub(super) fn unless_deposed(round: Result<Next, LeaderError>) -> RoundResult {
    match round {
        Err(LeaderError::Propose(ProposeError::NotLeader(_)) | LeaderError::NoQuorum) => {
            Ok(Next::OnTick)
        }
        other => Ok(other?),
    }
}

/// The timeout for committing a command. After a timeout, the next round decides again.
const DEADLINE: std::time::Duration = std::time::Duration::from_secs(3);

impl LeaderError {
    /// Whether the command is certain never to be applied.
    pub(super) fn is_known(&self) -> bool {
        match self {
            Self::Propose(error) => !matches!(error, ProposeError::Unknown(_)),
            Self::NoQuorum => false,
            Self::Refused(_) | Self::Record(_) => true,
        }
    }
}

impl LeaderContext {
    /// Returns whether this server leads. If it does, also initializes the leader's memory for the current term.
    pub(super) fn lead(&self) -> bool {
        let Some(term) = self.raft.leading() else {
            return false;
        };
        let state = self.store.state();
        let members = state.members().map(|member| &**member);
        self.memory.lead(term, members, self.raft.id());
        // Start the cluster clock at the election, not at the first command after it (R9).
        let _ = self.raft.cluster_time();
        true
    }

    /// Commits a command, which must be idempotent: it may take effect after an error, too.
    pub async fn propose(&self, op: Op) -> Result<(), LeaderError> {
        self.commit(op).await.map(drop)
    }

    pub(super) async fn commit(&self, op: Op) -> Result<Reply, LeaderError> {
        let proposed =
            tokio::time::timeout(clock::scaled(DEADLINE), self.raft.propose(None, op)).await;
        match proposed.map_err(|_| LeaderError::NoQuorum)?? {
            (Reply::Refused(refusal), _) => Err(LeaderError::Refused(refusal)),
            (reply, _) => Ok(reply),
        }
    }
}
