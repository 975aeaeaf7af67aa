//! Collects requests into batches, for work that costs about the same for one request as for many.

use std::time::Duration;

use tokio::sync::mpsc;

/// Busy clients send their next request as soon as they have an answer. A batch waits this long for the clients of
/// the previous batch, like PostgreSQL's `commit_delay`.
const DELAY: Duration = Duration::from_millis(3);
/// A batch does not wait for fewer clients than this.
const FEW: usize = 4;
/// A batch of this size does not wait, because a larger one saves little more.
const ENOUGH: usize = 32;

pub struct Batches<T> {
    waiting: mpsc::Receiver<T>,
    largest: usize,
    /// The size of the previous batch, or 0 if the clients that it waited for did not all arrive.
    answered: usize,
}

impl<T> Batches<T> {
    pub fn new(waiting: mpsc::Receiver<T>, largest: usize) -> Self {
        Self {
            waiting,
            largest,
            answered: 0,
        }
    }

    /// Call this when the previous batch has its answers. Returns `None` when all senders are gone.
    pub async fn next(&mut self) -> Option<Vec<T>> {
        let clients = self.answered + self.waiting.len();
        let mut batch = Vec::new();
        let all_came = clients < FEW
            || self
                .fill(&mut batch, clients.min(ENOUGH).min(self.largest))
                .await;
        if batch.is_empty() && self.waiting.recv_many(&mut batch, self.largest).await == 0 {
            return None;
        }
        self.answered = if all_came { batch.len() } else { 0 };
        Some(batch)
    }

    async fn fill(&mut self, batch: &mut Vec<T>, wanted: usize) -> bool {
        let filling = async {
            while batch.len() < wanted {
                let room = self.largest - batch.len();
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
    use crate::task::clock;

    const BATCH: usize = 256;
    const MS: Duration = Duration::from_millis(1);

    /// Queues `waiting` commands now and `later` more after a millisecond. Returns the next batch's size and delay.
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
        let mut both = (queue, Batches::new(waiting, BATCH));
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
