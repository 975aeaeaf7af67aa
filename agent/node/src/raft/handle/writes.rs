//! Group commit: commands that come while a batch is on its way wait for it, and are the next batch. Each
//! batch costs all servers messages, an fsync and a copy of the state, however few commands it has.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use openraft::errors::RaftError;
use tokio::sync::{mpsc, oneshot};

use super::{Inner, ProposeError, write_error};
use swarmer_core::model::{Command, Reply};
use swarmer_runtime::task;

/// Behind a slow disk or link batches overlap.
const LONGEST_WAIT: Duration = Duration::from_millis(5);
/// Busy writers send their next command as soon as they have an answer. A batch waits this long for them after
/// the one before, like PostgreSQL's `commit_delay`.
const DELAY: Duration = Duration::from_millis(3);
/// Fewer writers are not waited for.
const FEW: usize = 4;
/// A larger batch saves little more, and leaves the disk idle meanwhile.
const ENOUGH: usize = 32;
/// openraft sends up to 300 entries in one message.
pub(super) const BATCH: usize = 256;

pub(super) type Proposal = (Command, oneshot::Sender<Result<(Reply, u64), ProposeError>>);

/// A caller whose channel is dropped can't tell whether its command was committed.
pub(super) async fn commit(raft: Inner, waiting: mpsc::Receiver<Proposal>) {
    let mut batches = Batches::new(waiting);
    while let Some(batch) = batches.next().await {
        let (commands, callers): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let Ok(mut results) = raft.client_write_many(commands).await else {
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

struct Batches<T> {
    waiting: mpsc::Receiver<T>,
    /// The writers of the last batch; none if it has waited in vain.
    answered: usize,
}

impl<T> Batches<T> {
    fn new(waiting: mpsc::Receiver<T>) -> Self {
        Self {
            waiting,
            answered: 0,
        }
    }

    /// To be called when the last batch has its answers. `None`: nobody can send any more.
    async fn next(&mut self) -> Option<Vec<T>> {
        let writers = self.answered + self.waiting.len();
        let mut batch = Vec::new();
        let all_came = writers < FEW || self.fill(&mut batch, writers.min(ENOUGH)).await;
        if batch.is_empty() && self.waiting.recv_many(&mut batch, BATCH).await == 0 {
            return None;
        }
        self.answered = if all_came { batch.len() } else { 0 };
        Some(batch)
    }

    async fn fill(&mut self, batch: &mut Vec<T>, wanted: usize) -> bool {
        let filling = async {
            while batch.len() < wanted {
                let room = BATCH - batch.len();
                if self.waiting.recv_many(batch, room).await == 0 {
                    return;
                }
            }
        };
        tokio::time::timeout(DELAY, filling).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_runtime::task::clock;

    const MS: Duration = Duration::from_millis(1);

    /// So many commands wait, and so many come a millisecond later. Returns the next batch's size and delay.
    async fn next(
        (queue, batches): &mut (mpsc::Sender<()>, Batches<()>),
        waiting: usize,
        later: usize,
    ) -> (usize, Duration) {
        let send = |count| (0..count).for_each(|_| queue.try_send(()).unwrap());
        send(waiting);
        let begun = clock::now();
        let taken = async { (batches.next().await.unwrap().len(), clock::now() - begun) };
        let writers = async {
            tokio::time::sleep(MS).await;
            send(later);
        };
        tokio::join!(taken, writers).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_busy_writers_only() {
        let (queue, waiting) = mpsc::channel(4 * BATCH);
        let mut both = (queue, Batches::new(waiting));
        for (what, waiting, later, batch) in [
            ("one writer", 1, 0, (1, Duration::ZERO)),
            ("two take turns", 1, 0, (1, Duration::ZERO)),
            ("five more, and the last one returns", 5, 1, (6, MS)),
            ("all six return", 0, 6, (6, MS)),
            ("only two return", 0, 2, (2, DELAY)),
            ("the others are forgotten", 3, 0, (3, Duration::ZERO)),
            ("enough for a batch", 40, 0, (40, Duration::ZERO)),
            ("too many for one", BATCH + 1, 0, (BATCH, Duration::ZERO)),
        ] {
            assert_eq!(next(&mut both, waiting, later).await, batch, "{what}");
        }
    }
}
