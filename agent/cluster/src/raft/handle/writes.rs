//! Group commit: commands that arrive while a batch is being committed form the next batch. However few commands a
//! batch has, it costs every server messages, an fsync and a copy of the state.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use openraft::errors::RaftError;
use openraft::raft::WriteOption;
use tokio::sync::{mpsc, oneshot};

use super::{Inner, ProposeError, write_error};
use swarmer_core::model::{Command, Reply};
use swarmer_runtime::task::{self, Batches};

/// The longest wait for the previous batch. With a slow disk or link, batches therefore overlap.
const LONGEST_WAIT: Duration = Duration::from_millis(5);
/// openraft sends up to 300 entries in one message.
pub(super) const BATCH: usize = 256;

pub(super) type Proposal = (Command, oneshot::Sender<Result<(Reply, u64), ProposeError>>);

/// Commits the waiting proposals in batches. If a caller's channel is dropped, the command's outcome is unknown.
pub(super) async fn commit(raft: Inner, waiting: mpsc::Receiver<Proposal>) {
    let mut batches = Batches::new(waiting, BATCH);
    while let Some(batch) = batches.next().await {
        let (commands, callers): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let Ok(mut results) = raft
            .client_write_many(commands, WriteOption::default())
            .await
        else {
            continue;
        };
        let mut answering = async move {
            for caller in callers {
                let Some(Ok(result)) = results.next().await else {
                    return;
                };
                let result = result.map(|done| (done.response, done.log_id.index));
                let _ =
                    caller.send(result.map_err(|error| write_error(&RaftError::APIError(error))));
            }
        }
        .boxed();
        if tokio::time::timeout(LONGEST_WAIT, &mut answering)
            .await
            .is_err()
        {
            let _ = task::spawn("slow commit", answering);
        }
    }
}
