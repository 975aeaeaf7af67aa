//! Reports this node's tasks that were killed for lack of memory, with the node's largest container.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use swarmer_cluster::store::report::Report;
use swarmer_plan::health::crashes::{KILLED, MEMORY_KILLS, MemoryKill};
use swarmer_plan::spec::labels::SERVICE_NAME_LABEL;
use swarmer_plan::spec::views::{ContainerView, ListedContainerView};
use swarmer_runtime::task::clock;

use crate::docker::{Filter, LocalEngine};

const REMEMBERED: usize = 10;
const AT_ONCE: usize = 8;
/// The next exit is not handled until the containers have been measured.
const MEASURING: Duration = Duration::from_secs(2);

/// The newest kill of each service, with the newest last.
#[derive(Default)]
pub(super) struct MemoryKills(Vec<MemoryKill>);

impl MemoryKills {
    /// The container has exited without a signal from Docker.
    pub(super) async fn check(&mut self, engine: &LocalEngine, container: &str, report: &Report) {
        let found = engine.inspect_container(container).await;
        let Some(mut kill) = read_kill(&found.unwrap_or_default()) else {
            return;
        };
        let largest = tokio::time::timeout(MEASURING, largest(engine)).await;
        kill.largest = largest.unwrap_or_default();
        self.0.retain(|earlier| earlier.service != kill.service);
        self.0.drain(..self.0.len().saturating_sub(REMEMBERED - 1));
        self.0.push(kill);
        report.set(MEMORY_KILLS, self.0.clone());
    }
}

/// Docker's flag alone is no proof, because it is also set when the kernel kills another process.
fn read_kill(container: &Value) -> Option<MemoryKill> {
    let service = ContainerView(container).find_label(SERVICE_NAME_LABEL)?;
    (ContainerView(container).exit_code() == Some(KILLED)).then(|| MemoryKill {
        service: service.to_owned(),
        time: clock::unix_millis(),
        is_confirmed: ContainerView(container).is_oom_killed(),
        limit: container["HostConfig"]["Memory"]
            .as_u64()
            .filter(|limit| *limit > 0),
        largest: None,
    })
}

async fn largest(engine: &LocalEngine) -> Option<(String, u64)> {
    let containers = engine.running_containers(Filter::ALL).await.ok()?;
    let mut measurements = Vec::new();
    for container in &containers {
        measurements.push(async move {
            let container = ListedContainerView(container);
            let usage = engine.usage(container.id(), true).await?;
            let name = container.find_label(SERVICE_NAME_LABEL);
            let name = name.or(container.names().next()).unwrap_or_default();
            Some((name.trim_start_matches('/').to_owned(), usage.memory_bytes?))
        });
    }
    let measured: Vec<_> = stream::iter(measurements)
        .buffer_unordered(AT_ONCE)
        .collect()
        .await;
    measured
        .into_iter()
        .flatten()
        .max_by_key(|(_, bytes)| *bytes)
}
