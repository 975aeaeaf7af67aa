//! Gets the index for a linearizable read. Concurrent reads on a follower share one call to the leader.

use std::sync::Weak;
use std::time::Duration;

use super::{LeaderClient, Miss, TRY};
use crate::peers::messages::{Call, CallReply};
use swarmer_runtime::task::{SharedCall, clock};

pub(super) type Reads = SharedCall<Result<u64, Miss>>;

fn stopping() -> Miss {
    Miss::Nothing("this agent is stopping".into())
}

pub(super) fn through(client: &Weak<LeaderClient>) -> Reads {
    let client = Weak::clone(client);
    SharedCall::new("read index of the leader", move || {
        let client = client.upgrade().ok_or_else(stopping);
        async move {
            match client?.send(&Call::ReadIndex, clock::scaled(TRY)).await? {
                CallReply::ReadIndex(index) => Ok(index),
                _ => Err(Miss::Nothing("unexpected response type".into())),
            }
        }
    })
}

impl LeaderClient {
    pub(super) async fn read_index_once(&self, deadline: Duration) -> Result<u64, Miss> {
        match self.raft.as_ref().filter(|raft| raft.is_leader()) {
            Some(raft) => {
                (raft.read_index().await).map_err(|error| Miss::Nothing(error.to_string()))
            }
            None => tokio::time::timeout(deadline, self.reads.ask())
                .await
                .map_err(|_| Miss::Nothing("the leader does not answer".into()))?
                .ok_or_else(stopping)?,
        }
    }
}
