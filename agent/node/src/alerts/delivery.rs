//! The loop that delivers one target's messages in order, or calls the heartbeat's monitor.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use swarmer_cluster::store::Watch;
use swarmer_core::model::Topic;
use swarmer_plan::alerts::targets::Target;
use swarmer_plan::alerts::{ALERTS, HEARTBEAT_NAME};
use swarmer_runtime::task::{Backoff, BoxError, Looper, Next, Round, RoundResult, clock};

use super::context::Context;
use super::send::{self, SendError};

const TICK: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);

/// After about ten minutes of failures the attempts slow down, so that a wrong password locks no account.
const FAST_ATTEMPTS: usize = 30;
const SLOW_PAUSE: Duration = Duration::from_mins(5);

/// The pauses between failed attempts.
pub(super) struct Retries {
    backoff: Backoff,
    failures: usize,
}

impl Retries {
    pub(super) fn new() -> Self {
        Self {
            backoff: Backoff::new(Duration::from_secs(2), Duration::from_secs(30)),
            failures: 0,
        }
    }

    pub(super) fn pause_after(&mut self, error: &SendError) -> Duration {
        self.failures += 1;
        let pause = if self.failures < FAST_ATTEMPTS {
            self.backoff.next_delay()
        } else {
            SLOW_PAUSE
        };
        pause.max(error.retry_after.unwrap_or_default())
    }
}

pub(super) struct Delivery {
    context: Context,
    name: String,
    target: Target,
    changes: Watch,
    retries: Retries,
    /// The end of the pause that the target's rate limit, or the heartbeat's interval, requires.
    not_before: Instant,
    /// When a message that has failed is tried again.
    retry_at: Instant,
    /// The IDs of the waiting messages that have failed since the last delivery.
    refused: BTreeSet<String>,
    /// The ID of a delivered message that is still in the outbox. It is not sent again if only its removal failed.
    accepted: Option<String>,
}

impl Delivery {
    pub(super) async fn run(context: Context, name: String, target: Target) {
        let looper = Looper::new(format!("alert target {name}"), TICK, &context.shutdown);
        let mut this = Self {
            changes: context.store.watch(vec![Topic::Internal]),
            context,
            name,
            target,
            retries: Retries::new(),
            not_before: clock::now(),
            retry_at: clock::now(),
            refused: BTreeSet::new(),
            accepted: None,
        };
        // Otherwise nobody would learn of an unusable URL before the first alert is lost.
        if let Some(error) = send::open(&this.context.key, &this.target).err()
            && let Err(error) = this.record_failure(&error).await
        {
            tracing::warn!(target = this.name, %error, "cannot record that an alert target is unusable");
        }
        looper.run(this).await;
    }

    async fn record_success(&self, id: Option<&str>) -> Result<(), BoxError> {
        let name = self.name.as_str();
        let now = clock::unix_millis();
        self.context
            .edit(|alerts| alerts.delivered(name, id, now))
            .await
    }

    async fn record_failure(&mut self, error: &SendError) -> Result<(), BoxError> {
        let pause = self.retries.pause_after(error);
        let (pause, required) = match self.name.as_str() {
            HEARTBEAT_NAME => (pause.min(HEARTBEAT_INTERVAL), pause.min(HEARTBEAT_INTERVAL)),
            _ => {
                let least = self.target.format.min_interval();
                (pause, error.retry_after.unwrap_or_default().max(least))
            }
        };
        self.retry_at = clock::now() + pause;
        self.not_before = clock::now() + required;
        let name = self.name.as_str();
        let now = clock::unix_millis();
        tracing::warn!(again_in = ?pause, "cannot deliver to alert target {name}: {error}");
        self.context
            .edit(|alerts| alerts.failed(name, &error.cause, now))
            .await
    }

    async fn call_monitor(&mut self) -> Result<(), BoxError> {
        let next = clock::now() + HEARTBEAT_INTERVAL;
        if let Err(error) = send::heartbeat(&self.context.key, &self.target).await {
            return self.record_failure(&error).await;
        }
        self.not_before = next;
        self.retries = Retries::new();
        self.record_success(None).await
    }
}

impl Round for Delivery {
    async fn wake(&mut self) {
        self.changes.changed().await;
    }

    async fn round(&mut self) -> RoundResult {
        if let Some(id) = &self.accepted {
            self.record_success(Some(id)).await?;
            self.accepted = None;
        }
        let pause = self.not_before.saturating_duration_since(clock::now());
        if !pause.is_zero() {
            return Ok(Next::After(pause));
        }
        if !self.context.is_responsible() {
            return Ok(Next::After(Duration::from_secs(1)));
        }
        if self.name == HEARTBEAT_NAME {
            self.call_monitor().await?;
            return Ok(Next::After(Duration::ZERO));
        }
        let alerts = self.context.store.state().get(ALERTS)?;
        let outbox = &alerts.outbox;
        let name = self.name.as_str();
        self.refused
            .retain(|id| outbox.waiting_for(name).any(|alert| alert.id == *id));
        let pause = self.retry_at.saturating_duration_since(clock::now());
        let message = if pause.is_zero() {
            outbox.next_for(name, self.retries.failures)
        } else {
            outbox.untried_for(name, &self.refused)
        };
        let Some(message) = message.cloned() else {
            return Ok(if pause.is_zero() {
                Next::OnTick
            } else {
                Next::After(pause)
            });
        };
        match send::send(&self.context.key, &self.target, &message).await {
            Ok(()) => {
                tracing::info!(id = message.id, "sent an alert to target {}", self.name);
                self.not_before = clock::now() + self.target.format.min_interval();
                self.accepted = Some(message.id);
                self.retries = Retries::new();
                self.retry_at = clock::now();
                self.refused.clear();
            }
            Err(error) => {
                self.refused.insert(message.id);
                self.record_failure(&error).await?;
            }
        }
        Ok(Next::After(Duration::ZERO))
    }
}
