//! The runner of level-triggered background loops (reconcilers): wake on a change or a tick, look,
//! decide, act, sleep.

use std::borrow::Cow;
use std::future::Future;
use std::time::Duration;

use super::backoff::Backoff;
use super::chain::{BoxError, Chain};
use super::clock;
use super::latch::Shutdown;
use super::repeated_log::RepeatedLog;

const BACKOFF_FIRST: Duration = Duration::from_millis(200);
const BACKOFF_CAP: Duration = Duration::from_secs(15);

/// When the next round runs, if nothing wakes the loop before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    OnTick,
    /// After this long, if that is before the tick.
    After(Duration),
}

/// The result of a round. The [`Looper`] logs an error, and decides when to try again.
pub type RoundResult = Result<Next, BoxError>;

/// The work of a loop. A round compares the whole state with what it should be, so it does not
/// matter how often the loop is woken, and why.
pub trait Round: Send {
    /// Returns when something may have changed. It is cancelled and called again, so it must
    /// remember wake-ups that come in between (as `Notify` and the store's `Watch` do). Subscribe
    /// before the first round. By default, only the tick starts a round.
    fn wake(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Runs one round. [`Looper::run`] never cancels it, so it must have its own time-outs.
    fn round(&mut self) -> impl Future<Output = RoundResult> + Send;

    /// An extra pause after each round, which wake-ups do not shorten. A loop uses it to poll an overloaded
    /// service less often.
    fn rest(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns when there is work that must not wait for the end of the [`rest`](Self::rest).
    fn urgent_work(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// When the next round runs after one that has failed.
#[derive(Debug)]
pub enum Retry {
    /// After the back-off. Wake-ups do not count, since they could make a failing loop spin.
    AfterBackoff(Backoff),
    /// After the back-off or on a wake-up, whichever comes first.
    AfterBackoffOrWakeUp(Backoff),
    /// As after a round that has returned [`Next::OnTick`].
    OnTick,
}

/// Runs [`Round`]s until the shutdown begins. It logs the same error at most once a minute.
#[derive(Debug)]
pub struct Looper {
    name: Cow<'static, str>,
    tick: Duration,
    retry: Retry,
    /// The number of rounds that have failed since the last success.
    failures: u32,
    log: RepeatedLog,
    shutdown: Shutdown,
}

impl Looper {
    /// A loop that runs a round at least every `tick` until `shutdown` begins.
    pub fn new(name: impl Into<Cow<'static, str>>, tick: Duration, shutdown: &Shutdown) -> Self {
        let cap = tick.clamp(BACKOFF_FIRST, BACKOFF_CAP);
        Self {
            name: name.into(),
            tick,
            retry: Retry::AfterBackoff(Backoff::new(BACKOFF_FIRST, cap)),
            failures: 0,
            log: RepeatedLog::default(),
            shutdown: shutdown.clone(),
        }
    }

    /// Replaces the default, which is [`Retry::AfterBackoff`] from 200 ms up to the tick, but at most 15 s.
    #[must_use]
    pub fn retrying(self, retry: Retry) -> Self {
        Self { retry, ..self }
    }

    /// Like [`run`](Self::run), but the shutdown also cancels a round. Use it for rounds that are safe to cancel at
    /// any step and may take long, for example while Docker has no quorum.
    pub async fn run_cancellable<R: Round>(self, work: R) {
        let shutdown = self.shutdown.clone();
        tokio::select! {
            () = Box::pin(self.run(work)) => {}
            () = shutdown.begun() => {}
        }
    }

    /// Runs rounds: the first at once, then on wake-ups and ticks.
    pub async fn run<R: Round>(mut self, mut work: R) {
        while !self.shutdown.is_begun() {
            let outcome = work.round().await;
            let rest = work.rest();
            if !rest.is_zero() {
                tokio::select! {
                    () = self.shutdown.begun() => {}
                    () = work.urgent_work() => {}
                    () = tokio::time::sleep(rest) => {}
                }
            }
            let pause = self.pause_after(outcome);
            let is_wakeable = self.failures == 0 || !matches!(self.retry, Retry::AfterBackoff(_));
            tokio::select! {
                () = self.shutdown.begun() => {}
                () = work.wake(), if is_wakeable => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Like [`run`](Self::run), for a loop that only the tick wakes.
    pub async fn repeat(mut self, mut round: impl AsyncFnMut() -> RoundResult) {
        while !self.shutdown.is_begun() {
            let pause = self.pause_after(round().await);
            let _ = tokio::time::timeout(pause, self.shutdown.begun()).await;
        }
    }

    /// Like [`run_cancellable`](Self::run_cancellable), for a loop that only the tick wakes.
    pub async fn repeat_cancellable(self, round: impl AsyncFnMut() -> RoundResult) {
        let shutdown = self.shutdown.clone();
        tokio::select! {
            () = Box::pin(self.repeat(round)) => {}
            () = shutdown.begun() => {}
        }
    }

    /// Logs a failure or a recovery, and returns the time until the next round.
    fn pause_after(&mut self, outcome: RoundResult) -> Duration {
        let tick = clock::on_beat(self.tick);
        match outcome {
            Ok(next) => {
                self.note_success();
                match next {
                    Next::OnTick => tick,
                    Next::After(span) => span.min(tick),
                }
            }
            Err(error) => {
                let pause = match &mut self.retry {
                    Retry::AfterBackoff(backoff) => backoff.next_delay(),
                    Retry::AfterBackoffOrWakeUp(backoff) => backoff.next_delay().min(tick),
                    Retry::OnTick => tick,
                };
                self.failures = self.failures.saturating_add(1);
                let text = Chain(&*error).to_string();
                if self.log.is_due(&text) {
                    tracing::warn!(failures = self.failures, again_in = ?pause, "{}: {text}", self.name);
                }
                pause
            }
        }
    }

    fn note_success(&mut self) {
        let failures = std::mem::take(&mut self.failures);
        if failures == 0 {
            return;
        }
        tracing::info!(
            failures,
            "{}: succeeded again after earlier failures",
            self.name
        );
        self.log.clear();
        if let Retry::AfterBackoff(backoff) | Retry::AfterBackoffOrWakeUp(backoff) = &mut self.retry
        {
            backoff.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::{Notify, mpsc};

    use super::*;
    use crate::task::{soon, spawn};

    const NEVER: Duration = Duration::from_secs(3600);
    const SOON: Duration = Duration::from_millis(5);

    /// Counts its rounds. It is woken five times during the first round.
    struct Counting {
        woken: Arc<Notify>,
        rounds: mpsc::UnboundedSender<u32>,
        number: u32,
    }

    impl Round for Counting {
        async fn wake(&mut self) {
            self.woken.notified().await;
        }

        async fn round(&mut self) -> RoundResult {
            self.number += 1;
            if self.number == 1 {
                (0..5).for_each(|_| self.woken.notify_one());
                tokio::task::yield_now().await;
            }
            let _ = self.rounds.send(self.number);
            Ok(Next::OnTick)
        }
    }

    #[tokio::test]
    async fn wake_ups_coalesce_and_none_is_lost_during_a_round() {
        let shutdown = Shutdown::new();
        let woken = Arc::new(Notify::new());
        let (rounds, mut seen) = mpsc::unbounded_channel();
        let looper = Looper::new("test", NEVER, &shutdown);
        let work = Counting {
            woken: Arc::clone(&woken),
            rounds,
            number: 0,
        };
        let task = spawn("test", looper.run(work));
        assert_eq!(soon(seen.recv()).await, Some(1));
        assert_eq!(
            soon(seen.recv()).await,
            Some(2),
            "woken during a round: one more round"
        );
        let more = tokio::time::timeout(SOON * 10, seen.recv()).await;
        assert!(more.is_err(), "five wake-ups make one round");
        woken.notify_one();
        assert_eq!(soon(seen.recv()).await, Some(3));
        shutdown.begin();
        soon(task.join()).await.unwrap();
    }

    struct StopAfterFour<'a> {
        shutdown: Shutdown,
        rounds: &'a mut u32,
        always_woken: bool,
        answer: fn() -> RoundResult,
    }

    impl Round for StopAfterFour<'_> {
        async fn wake(&mut self) {
            if !self.always_woken {
                std::future::pending::<()>().await;
            }
        }

        async fn round(&mut self) -> RoundResult {
            *self.rounds += 1;
            if *self.rounds == 4 {
                self.shutdown.begin();
            }
            (self.answer)()
        }
    }

    #[tokio::test]
    async fn rounds_run_on_the_tick_or_when_the_last_round_asked_for() {
        type Case = (Duration, fn() -> RoundResult);
        let cases: [Case; 2] = [
            (SOON, || Ok(Next::OnTick)),
            (NEVER, || Ok(Next::After(SOON))),
        ];
        for (tick, answer) in cases {
            let shutdown = Shutdown::new();
            let mut rounds = 0;
            let work = StopAfterFour {
                shutdown: shutdown.clone(),
                rounds: &mut rounds,
                always_woken: false,
                answer,
            };
            soon(Looper::new("test", tick, &shutdown).run(work)).await;
            assert_eq!(rounds, 4);
        }
    }

    #[tokio::test]
    async fn wake_ups_do_not_shorten_the_backoff_after_errors() {
        let shutdown = Shutdown::new();
        let mut rounds = 0;
        let started = clock::now();
        let work = StopAfterFour {
            shutdown: shutdown.clone(),
            rounds: &mut rounds,
            always_woken: true,
            answer: || Err(std::io::Error::other("no").into()),
        };
        let retry = Retry::AfterBackoff(Backoff::new(SOON * 4, SOON * 4));
        let looper = Looper::new("test", NEVER, &shutdown).retrying(retry);
        soon(looper.run(work)).await;
        assert_eq!(rounds, 4);
        assert!(
            started.elapsed() >= SOON * 6,
            "three waits of 10 ms or more"
        );
    }

    #[tokio::test]
    async fn wake_ups_end_the_pause_after_an_error_if_the_loop_allows_it() {
        for retry in [
            Retry::AfterBackoffOrWakeUp(Backoff::new(NEVER, NEVER)),
            Retry::OnTick,
        ] {
            let shutdown = Shutdown::new();
            let mut rounds = 0;
            let work = StopAfterFour {
                shutdown: shutdown.clone(),
                rounds: &mut rounds,
                always_woken: true,
                answer: || Err("no".into()),
            };
            soon(
                Looper::new("test", NEVER, &shutdown)
                    .retrying(retry)
                    .run(work),
            )
            .await;
            assert_eq!(rounds, 4);
        }
    }

    #[test]
    fn a_success_resets_the_backoff_and_the_log() {
        let retry = Retry::AfterBackoffOrWakeUp(Backoff::new(SOON, NEVER));
        let mut looper = Looper::new("test", NEVER, &Shutdown::new()).retrying(retry);
        let pauses = [(); 4].map(|()| looper.pause_after(Err("no".into())));
        assert!(pauses[0] <= SOON && pauses[3] > SOON * 2, "{pauses:?}");
        assert!(!looper.log.is_due("no"));
        looper.pause_after(Ok(Next::OnTick));
        assert!(looper.log.is_due("no"));
        assert!(looper.pause_after(Err("no".into())) <= SOON);
    }

    #[tokio::test]
    async fn a_closure_is_repeated_until_the_shutdown_cancels_it() {
        let shutdown = Shutdown::new();
        let mut rounds = 0;
        let round = async || {
            rounds += 1;
            match rounds {
                1 => Err("no".into()),
                2 => Ok(Next::OnTick),
                _ => {
                    shutdown.begin();
                    std::future::pending().await
                }
            }
        };
        let looper = Looper::new("test", SOON, &shutdown).retrying(Retry::OnTick);
        soon(looper.repeat_cancellable(round)).await;
        assert_eq!(rounds, 3);
    }

    /// A loop that is always woken, with its number of rounds. It has urgent work after the third, and
    /// begins the shutdown in the fourth.
    struct Resting(Shutdown, u32);

    impl Round for Resting {
        fn rest(&self) -> Duration {
            if self.1 < 3 { SOON * 4 } else { NEVER }
        }

        async fn urgent_work(&mut self) {
            if self.1 != 3 {
                std::future::pending::<()>().await;
            }
        }

        async fn wake(&mut self) {}

        async fn round(&mut self) -> RoundResult {
            self.1 += 1;
            if self.1 == 4 {
                self.0.begin();
            }
            Ok(Next::OnTick)
        }
    }

    #[tokio::test]
    async fn a_shutdown_and_urgent_work_end_the_rest_but_wake_ups_do_not() {
        let shutdown = Shutdown::new();
        let started = clock::now();
        let looper = Looper::new("test", NEVER, &shutdown);
        soon(looper.run(Resting(shutdown.clone(), 0))).await;
        assert!(started.elapsed() >= SOON * 8, "two rests of 20 ms");
    }
}
