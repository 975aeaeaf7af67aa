//! Shares the result of one call among concurrent callers, for example to confirm Raft leadership.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::{Batches, spawn};

/// The capacity of the queue of callers. Further callers wait until there is space.
const WAITING: usize = 1024;
/// After this time, the next call may start while the previous one still runs. Over a slow link, a caller therefore
/// does not wait for two round trips.
const LONGEST_WAIT: Duration = Duration::from_millis(50);

/// Each caller gets the answer of a call that began after it has asked. A call must have a timeout.
#[derive(Clone)]
pub struct SharedCall<T>(mpsc::Sender<oneshot::Sender<T>>);

impl<T: Clone + Send + 'static> SharedCall<T> {
    /// Spawns the task that makes the calls. The task ends when the last clone is dropped.
    pub fn new<F>(name: &'static str, call: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (queue, waiting) = mpsc::channel::<oneshot::Sender<T>>(WAITING);
        let _ = spawn(name, async move {
            let mut batches = Batches::new(waiting, WAITING);
            while let Some(callers) = batches.next().await {
                let answer = call();
                let mut answering = Box::pin(async move {
                    let answer = answer.await;
                    for caller in callers {
                        let _ = caller.send(answer.clone());
                    }
                });
                let answered = tokio::time::timeout(LONGEST_WAIT, &mut answering).await;
                if answered.is_err() {
                    let _ = spawn(name, answering);
                }
            }
        });
        Self(queue)
    }

    /// Waits for the result of the next call. Returns `None` if the runtime is shutting down.
    pub async fn ask(&self) -> Option<T> {
        let (caller, answer) = oneshot::channel();
        self.0.send(caller).await.ok()?;
        answer.await.ok()
    }
}

#[cfg(test)]
mod tests {

    use futures_util::FutureExt as _;
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn a_slow_call_does_not_hold_up_the_next_one() {
        let (begun, mut calls) = mpsc::channel(2);
        let shared = SharedCall::new("test", move || {
            begun.try_send(()).unwrap();
            std::future::pending::<()>()
        });
        for _ in 0..2 {
            assert!(shared.ask().now_or_never().is_none());
            crate::task::soon(calls.recv()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn r6_who_asks_during_a_call_gets_the_next_one_s_answer() {
        let (begun, mut calls) = mpsc::channel(1);
        let shared = SharedCall::new("test", move || {
            let (end, ended) = oneshot::channel::<u32>();
            begun.try_send(end).unwrap();
            async move { ended.await.unwrap() }
        });
        let mut early = pin!(shared.ask());
        let mut late = pin!(shared.ask());
        let mut later = pin!(shared.ask());
        assert!(early.as_mut().now_or_never().is_none());
        let first = calls.recv().await.unwrap();
        assert!(late.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none());
        first.send(1).unwrap();
        crate::task::soon(calls.recv())
            .await
            .unwrap()
            .send(2)
            .unwrap();
        assert_eq!(
            tokio::join!(early, late, later),
            (Some(1), Some(2), Some(2))
        );
    }
}
