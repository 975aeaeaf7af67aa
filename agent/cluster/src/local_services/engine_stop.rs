//! What is known about the end of the Docker Engine before it ends.

use std::time::{Duration, Instant};

use swarmer_plan::services::registrator::suspend;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::task::clock;

use super::LocalServices;

/// An engine that still runs so long after the announcement was not stopped. systemd kills one that
/// does not stop within 90 s.
const STOP_TAKES: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct EngineStop {
    /// Its containers go on running without it (`live-restore`).
    keeps_containers: bool,
    announced: Option<Instant>,
}

impl LocalServices {
    /// The engine's unit is about to stop it: its containers' services leave DNS, but stay registered.
    pub async fn engine_stopping(&self) -> Result<(), DiskError> {
        if self.engine_keeps_containers() {
            return Ok(());
        }
        // First, so that the registrator does not take back the rest.
        self.engine_stop.lock().announced = Some(clock::now());
        let steps = self.read(suspend);
        self.apply_registrator(steps).await
    }

    #[must_use]
    pub fn is_engine_stopping(&self) -> bool {
        let since = self.engine_stop.lock().announced;
        since.is_some_and(|since| clock::now().saturating_duration_since(since) < STOP_TAKES)
    }

    /// The engine has ended, or runs again. Returns whether its stop had been announced.
    pub fn engine_stopped(&self) -> bool {
        self.engine_stop.lock().announced.take().is_some()
    }

    pub fn set_engine_keeps_containers(&self, keeps: bool) {
        self.engine_stop.lock().keeps_containers = keeps;
    }

    #[must_use]
    pub fn engine_keeps_containers(&self) -> bool {
        self.engine_stop.lock().keeps_containers
    }
}
