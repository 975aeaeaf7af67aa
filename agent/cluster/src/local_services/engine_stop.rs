//! Tracks an announced stop of the Docker Engine, so that its containers' services leave DNS first.

use std::time::{Duration, Instant};

use swarmer_plan::services::registrator::suspend;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::task::clock;

use super::LocalServices;

/// An announced stop expires after this long. systemd kills an engine that does not stop within 90 s, so an engine that
/// still runs was not stopped.
const STOP_TAKES: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct EngineStop {
    /// Whether containers keep running while the engine is stopped (`live-restore`).
    keeps_containers: bool,
    announced: Option<Instant>,
}

impl LocalServices {
    /// Called before systemd stops the engine. The containers' services leave DNS, but stay registered.
    pub async fn engine_stopping(&self) -> Result<(), DiskError> {
        if self.engine_keeps_containers() {
            return Ok(());
        }
        // Set this first, so that the registrator does not undo the suspension below.
        self.engine_stop.lock().announced = Some(clock::now());
        let steps = self.read(suspend);
        self.apply_registrator(steps).await
    }

    pub fn is_engine_stopping(&self) -> bool {
        let since = self.engine_stop.lock().announced;
        since.is_some_and(|since| clock::now().saturating_duration_since(since) < STOP_TAKES)
    }

    /// Called when the engine has stopped or runs again. Returns whether the stop had been announced.
    pub fn engine_stopped(&self) -> bool {
        self.engine_stop.lock().announced.take().is_some()
    }

    pub fn set_engine_keeps_containers(&self, keeps: bool) {
        self.engine_stop.lock().keeps_containers = keeps;
    }

    pub fn engine_keeps_containers(&self) -> bool {
        self.engine_stop.lock().keeps_containers
    }
}
