//! What the writing thread has yet to write.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::writer::Op;
use crate::raft::types::LogId;

/// How long a commit mark or a deferred write waits for another write before it gets its own fsync. Losing one only
/// makes the next start slower, so it must not cost each write a second fsync.
const MARK_DELAY: Duration = Duration::from_millis(50);

/// Filled by the handles, emptied by the writer.
#[derive(Default)]
pub(super) struct Queue {
    inner: Mutex<Pending>,
    wake: Condvar,
}

#[derive(Default)]
struct Pending {
    ops: VecDeque<Op>,
    /// Whether somebody waits for one of `ops`.
    is_awaited: bool,
    committed: Option<LogId>,
    closed: bool,
    /// Whether the writer is waiting without a timeout. Only then does a deferred write have to wake it.
    asleep: bool,
}

impl Pending {
    fn has_work(&self) -> bool {
        !self.ops.is_empty() || self.committed.is_some()
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.inner.lock()
    }

    pub(super) fn push(&self, op: Op) {
        let mut pending = self.lock();
        pending.ops.push_back(op);
        pending.is_awaited = true;
        drop(pending);
        self.wake.notify_one();
    }

    /// Writes `op` together with the next write, or after a short time.
    pub(super) fn defer(&self, op: Op) {
        self.add_deferred(|pending| pending.ops.push_back(op));
    }

    /// Marks everything up to `id` as committed. Replaces a mark that is not written yet.
    pub(super) fn mark(&self, id: LogId) {
        self.add_deferred(|pending| pending.committed = Some(id));
    }

    fn add_deferred(&self, add: impl FnOnce(&mut Pending)) {
        let mut pending = self.lock();
        add(&mut pending);
        if std::mem::take(&mut pending.asleep) {
            drop(pending);
            self.wake.notify_one();
        }
    }

    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.wake.notify_one();
    }

    /// Waits for work and takes all of it; `None` when the log is closed and all is written.
    pub(super) fn take(&self) -> Option<(VecDeque<Op>, Option<LogId>)> {
        let mut pending = self.lock();
        while !pending.is_awaited {
            if pending.closed {
                if pending.has_work() {
                    break;
                }
                return None;
            }
            if pending.asleep {
                self.wake.wait(&mut pending);
                continue;
            }
            let timeout = self.wake.wait_for(&mut pending, MARK_DELAY);
            if timeout.timed_out() {
                if pending.has_work() {
                    break;
                }
                pending.asleep = true;
            }
        }
        pending.asleep = false;
        pending.is_awaited = false;
        Some((std::mem::take(&mut pending.ops), pending.committed.take()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::raft::log::tests::id;

    const SOON: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn a_commit_mark_alone_is_written_whether_the_writer_is_asleep_or_not() {
        let queue = Arc::new(Queue::default());
        for (index, asleep) in [(1, false), (2, true), (3, false)] {
            let writer = Arc::clone(&queue);
            let (taken, took) = tokio::sync::oneshot::channel();
            std::thread::spawn(move || taken.send(writer.take().map(|(_, mark)| mark)));
            let written = async {
                while asleep && !queue.lock().asleep {
                    tokio::time::sleep(MARK_DELAY / 10).await;
                }
                queue.mark(id(1, index));
                took.await.unwrap()
            };
            let written = tokio::time::timeout(SOON, written).await.unwrap();
            assert_eq!(written, Some(Some(id(1, index))));
        }
    }
}
