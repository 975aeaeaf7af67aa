//! Swarm may forget a task that has waited for its node. A forced update gives it a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarmer_plan::volumes::VolumesInput;
use swarmer_runtime::task::clock;

use super::error::Result;
use crate::docker::LocalEngine;

const PATIENCE: Duration = Duration::from_secs(6);

/// By service: the tasks that wait although their node is ready, and since when. `None`: an update was
/// forced in vain, so they wait for something else, such as memory.
#[derive(Default)]
pub(super) struct Waiting(BTreeMap<String, Option<(BTreeSet<String>, Instant)>>);

impl Waiting {
    pub(super) async fn look(&mut self, engine: &LocalEngine, view: &VolumesInput<'_>) -> Result {
        let mut before = std::mem::take(&mut self.0);
        // The engine is asked only about services whose tasks were pending at the start of this round.
        for service in view
            .services
            .iter()
            .filter(|service| service.tasks.have_pending)
        {
            let mut ready = view.nodes.iter().filter(|node| node.takes_tasks());
            let can_run = ready.any(|node| service.pins.iter().all(|pin| node.has_label(pin)));
            if service.pins.is_empty()
                || service.replicas != Some(1)
                || service.awaits_stop
                || !can_run
            {
                continue;
            }
            let tasks = engine.pending_tasks(&service.name).await?;
            let state = match before.remove(&service.name) {
                _ if tasks.is_empty() => continue,
                Some(None) => None,
                Some(Some((same, since))) if same == tasks && since.elapsed() >= PATIENCE => {
                    tracing::info!(
                        service = service.name,
                        "the service's task is still pending although its volume's node is ready: forcing a service update so that Swarm schedules it again"
                    );
                    engine.restart_service(&service.name).await?;
                    None
                }
                Some(Some((same, since))) if same == tasks => Some((same, since)),
                _ => Some((tasks, clock::now())),
            };
            self.0.insert(service.name.clone(), state);
        }
        Ok(())
    }
}
