//! Watches the health of containers after a pause, and stops those that hang so that Swarm replaces them.
//! [`after_pause`] explains why Swarm does not notice them by itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use parking_lot::Mutex;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::views::ContainerView;
use swarmer_plan::volumes::{AfterPause, after_pause};
use swarmer_runtime::task::{Next, Round, RoundResult, clock};
use tokio::sync::Notify;

use crate::docker::{EngineError, LocalEngine};

const POLL: Duration = Duration::from_secs(2);
/// Docker's default, in seconds. Only managers can read a service's own stop grace period.
const STOP_GRACE: u64 = 10;

pub(super) struct HealthWatch {
    engine: Arc<LocalEngine>,
    /// The IDs of containers that may not have passed a health check since they were paused.
    containers: Mutex<BTreeSet<String>>,
    added: Notify,
}

impl HealthWatch {
    pub(super) fn new(engine: Arc<LocalEngine>) -> Self {
        Self {
            engine,
            containers: Mutex::default(),
            added: Notify::new(),
        }
    }

    pub(super) fn add(&self, container: String) {
        self.containers.lock().insert(container);
        self.added.notify_one();
    }

    /// Returns whether the container has to be checked again.
    async fn check(&self, id: &str) -> Result<bool, EngineError> {
        let container = self.engine.inspect_container(id).await?;
        let started = string(&container["State"]["StartedAt"]).parse::<Timestamp>();
        let started = started.and_then(SystemTime::try_from).ok();
        let uptime = started.and_then(|started| clock::wall().duration_since(started).ok());
        let decision = after_pause(&container, uptime.unwrap_or_default());
        if decision == AfterPause::Stop {
            tracing::warn!(
                container = ContainerView(&container).name().trim_start_matches('/'),
                "stopping a container that has failed its health checks since a backup paused it"
            );
            let grace = ContainerView(&container).stop_timeout();
            self.engine
                .stop_container(id, grace.unwrap_or(STOP_GRACE))
                .await?;
        }
        Ok(decision == AfterPause::Watch)
    }
}

impl Round for &HealthWatch {
    async fn wake(&mut self) {
        self.added.notified().await;
    }

    async fn round(&mut self) -> RoundResult {
        let containers = std::mem::take(&mut *self.containers.lock());
        let mut next = Next::OnTick;
        for id in containers {
            // An engine that does not answer is reported elsewhere.
            if self.check(&id).await.unwrap_or(true) {
                self.containers.lock().insert(id);
                next = Next::After(POLL);
            }
        }
        Ok(next)
    }
}
