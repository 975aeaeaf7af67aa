//! The CPU and memory usage of tasks. Only the Docker Engine that runs a task knows it, so a server asks
//! the agents of the other nodes. Nothing is measured between requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerCpuStats, ContainerStatsResponse};
use bollard::query_parameters::StatsOptions;
use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use rustls::ClientConfig;
use serde_json::Value;
use swarmer_api::swarm::Usage;
use swarmer_plan::spec::labels::{SERVICE_ID_LABEL, TASK_ID_LABEL};
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::http_client::{AgentClient, Request, Target, escape_path};

use crate::docker::{EngineError, Filter, LocalEngine};

/// Docker answers after two samples, which it takes once per second.
const CONTAINER_TIMEOUT: Duration = Duration::from_millis(3500);
/// For all tasks of one node, including the connection to it.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);

pub type UsageByTask = BTreeMap<String, Usage>;

pub struct UsageReader {
    pub engine: Arc<LocalEngine>,
    /// Shows this node's certificate to other agents.
    pub tls: Arc<ClientConfig>,
}

impl UsageReader {
    /// The usage of a service's tasks on this node.
    pub async fn local(&self, service_id: &str) -> Result<UsageByTask, EngineError> {
        let filter = Filter::label(&format!("{SERVICE_ID_LABEL}={service_id}"));
        let containers = self.engine.running_containers(filter).await?;
        let reads = containers.iter().map(|container| self.container(container));
        Ok(join_all(reads).await.into_iter().flatten().collect())
    }

    async fn container(&self, container: &Value) -> Option<(String, Usage)> {
        let container = ListedContainerView(container);
        let task = container.find_label(TASK_ID_LABEL)?;
        let read = self.engine.usage(container.id(), false);
        let usage = tokio::time::timeout(CONTAINER_TIMEOUT, read).await.ok()??;
        Some((task.to_owned(), usage))
    }

    /// The usage of a service's tasks on the node with this HTTPS address; `None` means this node. The
    /// result is empty if the node does not answer in time.
    pub async fn on_node(&self, agent: Option<SocketAddr>, service_id: &str) -> UsageByTask {
        let read = async {
            let Some(agent) = agent else {
                return self.local(service_id).await.ok();
            };
            let client = AgentClient::new(Target::Tls {
                servers: vec![agent.to_string()],
                config: Arc::clone(&self.tls),
            });
            let path = format!("/v1/swarmer/task-usage/{}", escape_path(service_id));
            let answer = client.send(Request::get(&path)).await.ok()?;
            if !answer.is_success() {
                return None;
            }
            answer.json().ok()
        };
        let usage = tokio::time::timeout(NODE_TIMEOUT, read).await;
        usage.ok().flatten().unwrap_or_else(|| {
            tracing::debug!(?agent, "cannot read the usage of service {service_id}");
            UsageByTask::new()
        })
    }
}

impl LocalEngine {
    /// With `one_shot`, Docker answers after one sample, so the CPU usage is unknown.
    pub(crate) async fn usage(&self, container: &str, one_shot: bool) -> Option<Usage> {
        let options = StatsOptions {
            stream: false,
            one_shot,
        };
        let stats = self.call("stats", self.timeout, async |docker| {
            docker.stats(container, Some(options)).try_next().await
        });
        stats.await.ok()?.map(usage)
    }
}

/// Computes what `docker stats` shows. A value that the kernel does not account for is `None`.
fn usage(stats: ContainerStatsResponse) -> Usage {
    let memory = stats.memory_stats.unwrap_or_default();
    let counters = memory.stats.unwrap_or_default();
    // The first name is that of cgroup v1, the second that of cgroup v2.
    let cache = counters.get("total_inactive_file");
    let cache = *cache.or(counters.get("inactive_file")).unwrap_or(&0);
    let without_cache = |used: u64| used.checked_sub(cache).unwrap_or(used);
    let samples = stats.precpu_stats.zip(stats.cpu_stats);
    Usage {
        cpu_percent: samples.and_then(|(before, after)| cpu_percent(before, after)),
        memory_bytes: memory.usage.map(without_cache),
        memory_limit_bytes: memory.limit,
    }
}

fn cpu_percent(before: ContainerCpuStats, after: ContainerCpuStats) -> Option<f64> {
    let increase = |from: Option<u64>, to: Option<u64>| Some(to?.checked_sub(from?)? as f64);
    let container = increase(before.cpu_usage?.total_usage, after.cpu_usage?.total_usage)?;
    let all_cores = increase(before.system_cpu_usage, after.system_cpu_usage)?;
    let percent = container / all_cores * f64::from(after.online_cpus?) * 100.0;
    (all_cores > 0.0).then_some((percent * 10.0).round() / 10.0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_runtime::pki::tls::client_builder;

    use super::*;

    #[test]
    fn usage_is_computed_as_in_docker_stats() {
        let sample = |container: u64, system: u64| json!({ "cpu_usage": { "total_usage": container }, "system_cpu_usage": system, "online_cpus": 4 });
        for cache in ["inactive_file", "total_inactive_file"] {
            let stats = json!({
                "precpu_stats": sample(100, 4000), "cpu_stats": sample(1600, 8000),
                "memory_stats": { "usage": 900, "limit": 2000, "stats": { cache: 600 } },
            });
            let expected = Usage {
                cpu_percent: Some(150.0),
                memory_bytes: Some(300),
                memory_limit_bytes: Some(2000),
            };
            assert_eq!(usage(serde_json::from_value(stats).unwrap()), expected);
        }
        // Without a first sample or a memory controller, the values are unknown instead of 0.
        let stats = json!({
            "precpu_stats": { "cpu_usage": { "total_usage": 0 } }, "cpu_stats": sample(1600, 8000),
            "memory_stats": {},
        });
        assert_eq!(
            usage(serde_json::from_value(stats).unwrap()),
            Usage::default()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_never_answers_has_no_usage_after_the_timeout() {
        let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let tls = client_builder().with_root_certificates(rustls::RootCertStore::empty());
        let directory = tempfile::tempdir().unwrap();
        let reader = UsageReader {
            engine: Arc::new(LocalEngine::new(&directory.path().join("docker.sock"))),
            tls: Arc::new(tls.with_no_client_auth()),
        };
        let begun = swarmer_runtime::task::clock::now();
        let usage = reader.on_node(frozen.local_addr().ok(), "s").await;
        assert!(usage.is_empty());
        assert!(
            swarmer_runtime::task::clock::now() - begun <= NODE_TIMEOUT + Duration::from_secs(1)
        );
    }
}
