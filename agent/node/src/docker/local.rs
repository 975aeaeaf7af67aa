//! The client for the engine's local socket.

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::NodeSpecAvailabilityEnum::{self, ACTIVE, PAUSE};
use bollard::models::{
    NodeSpec, NodeSpecRoleEnum, Service, SwarmInitRequest, SwarmJoinRequest, SwarmSpec,
};
use bollard::query_parameters::{
    DeleteNodeOptionsBuilder, LeaveSwarmOptionsBuilder, ListNodesOptions, ListTasksOptions,
    UpdateNodeOptionsBuilder, UpdateSwarmOptionsBuilder,
};
use bollard::{API_DEFAULT_VERSION, Docker};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;

use super::error::EngineError;
use super::{Engine, NodeChange, failover, reach, read};
use swarmer_core::plan::proxy;
use swarmer_core::plan::swarm::{
    Availability, EngineInfo, JoinOffer, LABEL, Networks, ReplicatedService, SwarmView,
    TemporaryReplicas, WantedTask,
};

/// For most calls.
const TIMEOUT: Duration = Duration::from_secs(10);
/// What only a manager with a quorum can answer. Others would take 20 s to say so.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// For init, join and leave. Docker answers a join after 20 s at the latest, and then goes on in the
/// background.
const SWARM_TIMEOUT: Duration = Duration::from_secs(30);
/// A revived Swarm may have to wait for an election.
const REVIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// The kernel completes a TCP handshake even on a busy node. A dead node delays its failover by this long.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// Every engine in a Swarm listens on this port, also a worker's.
const GOSSIP_PORT: u16 = 7946;

/// The prefix of each network's addresses, as Docker has it by default.
const SUBNET: u32 = 24;

/// Negotiates the API version with the first call, and again after the engine was unreachable: it may
/// have been upgraded.
pub struct LocalEngine {
    pub(super) socket: PathBuf,
    pub(super) timeout: Duration,
    client: Mutex<Option<Docker>>,
    last_info: Mutex<Option<EngineInfo>>,
}

impl LocalEngine {
    /// `socket` is usually `/var/run/docker.sock`. It is opened with the first call.
    #[must_use]
    pub fn new(socket: &Path) -> Self {
        Self {
            socket: socket.to_owned(),
            timeout: TIMEOUT,
            client: Mutex::new(None),
            last_info: Mutex::new(None),
        }
    }

    pub(super) async fn client(&self) -> Result<Docker, EngineError> {
        let present = self.client.lock().clone();
        if let Some(client) = present {
            return Ok(client);
        }
        let act = "version";
        let fresh = Docker::connect_with_unix(
            &self.socket.to_string_lossy(),
            REVIVE_TIMEOUT.as_secs(),
            API_DEFAULT_VERSION,
        );
        let fresh = fresh.map_err(|cause| EngineError::of(act, &self.socket, cause))?;
        let client = bounded(act, self.timeout, fresh.negotiate_version())
            .await?
            .map_err(|cause| EngineError::of(act, &self.socket, cause))?;
        *self.client.lock() = Some(client.clone());
        Ok(client)
    }

    pub(super) async fn call<T, F>(
        &self,
        act: &'static str,
        limit: Duration,
        ask: impl FnOnce(Docker) -> F,
    ) -> Result<T, EngineError>
    where
        F: Future<Output = Result<T, bollard::errors::Error>>,
    {
        let client = self.client().await?;
        let answer = bounded(act, limit, ask(client))
            .await
            .and_then(|answer| answer.map_err(|cause| EngineError::of(act, &self.socket, cause)));
        if answer.as_ref().is_err_and(EngineError::is_unreachable) {
            *self.client.lock() = None;
        }
        answer
    }

    /// The last `info`, once the engine answers as a manager of the same Swarm. All who ask for `info` share
    /// one answer, and if that was asked of a leader that has died, it takes 30 s.
    async fn still_manages(&self) -> Option<EngineInfo> {
        let last = self.last_info.lock().clone();
        let last = last.filter(|last| last.cluster.is_some())?;
        loop {
            tokio::time::sleep(REPEAT_AFTER).await;
            let docker = self.client().await.ok()?;
            if let Ok(swarm) = repeated(|| docker.inspect_swarm()).await {
                return (swarm.id == last.cluster).then_some(last);
            }
        }
    }

    /// All services with their task counts, as raw JSON and as bollard's types.
    async fn services_with_counts(&self) -> Result<(Value, Vec<Service>), EngineError> {
        let act = "service ls";
        let raw = bounded(act, QUORUM_TIMEOUT, self.get(act, "/services?status=true")).await??;
        let services = Vec::deserialize(&raw).map_err(|cause| EngineError::Api {
            act,
            status: 500,
            message: format!("cannot read the list of services: {cause}"),
        })?;
        Ok((raw, services))
    }

    /// Asks for the tasks of paused nodes, which are few.
    async fn count_tasks(&self, view: &mut SwarmView) -> Result<(), EngineError> {
        let paused = (view.nodes.iter_mut())
            .filter(|node| node.availability == Availability::Pause)
            .collect::<Vec<_>>();
        if paused.is_empty() {
            return Ok(());
        }
        let ids = paused.iter().map(|node| node.id.clone()).collect();
        let filters = [("node".to_owned(), ids)].into();
        let options = ListTasksOptions {
            filters: Some(filters),
        };
        let tasks = self
            .call("node ps", QUORUM_TIMEOUT, async |docker| {
                docker.list_tasks(Some(options)).await
            })
            .await?;
        for node in paused {
            let own = tasks.iter();
            let own = own.filter(|task| task.node_id.as_ref() == Some(&node.id));
            node.outdated_tasks = own.filter(|task| read::is_outdated(task)).count();
        }
        Ok(())
    }

    async fn edit(&self, node: &str, edit: impl FnOnce(&mut NodeSpec)) -> Result<(), EngineError> {
        let found = self
            .call("node inspect", self.timeout, async |docker| {
                docker.inspect_node(node).await
            })
            .await?;
        let version = found.version.and_then(|version| version.index);
        let version = version
            .and_then(|index| i64::try_from(index).ok())
            .unwrap_or(0);
        let mut spec = found.spec.unwrap_or_default();
        edit(&mut spec);
        let options = UpdateNodeOptionsBuilder::new().version(version).build();
        self.call("node update", self.timeout, async |docker| {
            docker.update_node(node, spec, options).await
        })
        .await
    }
}

/// Changes a node's availability, unless somebody else has changed it.
fn availability(
    from: NodeSpecAvailabilityEnum,
    to: NodeSpecAvailabilityEnum,
) -> impl FnOnce(&mut NodeSpec) {
    move |spec| {
        if spec.availability == Some(from) {
            spec.availability = Some(to);
        }
    }
}

pub(super) async fn bounded<T>(
    act: &'static str,
    after: Duration,
    call: impl Future<Output = T>,
) -> Result<T, EngineError> {
    tokio::time::timeout(after, call)
        .await
        .map_err(|_| EngineError::Timeout { act, after })
}

/// A manager passes reads on to the Swarm's leader, and those sent to a dead one hang although the next is
/// elected. So a read is repeated while it waits, and the first answer counts.
async fn repeated<F: Future>(read: impl Fn() -> F) -> F::Output {
    let mut waiting = FuturesUnordered::new();
    loop {
        waiting.push(read());
        if let Ok(Some(answer)) = tokio::time::timeout(REPEAT_AFTER, waiting.next()).await {
            return answer;
        }
    }
}

impl Engine for LocalEngine {
    fn info(&self) -> BoxFuture<'_, Result<EngineInfo, EngineError>> {
        Box::pin(async {
            let asked = self.call("info", self.timeout, async |docker| docker.info().await);
            let info = tokio::select! {
                answer = asked => read::info(answer?),
                Some(same) = self.still_manages() => same,
            };
            *self.last_info.lock() = Some(info.clone());
            Ok(info)
        })
    }

    fn swarm(&self) -> BoxFuture<'_, Result<SwarmView, EngineError>> {
        Box::pin(async {
            let swarm = self
                .call("swarm inspect", QUORUM_TIMEOUT, async |docker| {
                    repeated(|| docker.inspect_swarm()).await
                })
                .await?;
            let nodes = self
                .call("node ls", QUORUM_TIMEOUT, async |docker| {
                    docker.list_nodes(None::<ListNodesOptions>).await
                })
                .await?;
            let (raw, services) = self.services_with_counts().await?;
            let mut view = read::swarm(swarm, nodes, &services);
            self.count_tasks(&mut view).await?;
            let replicated = &mut view.failover.services;
            *replicated = failover::replicated(&raw);
            self.find_surplus(&services, replicated).await?;
            Ok(view)
        })
    }

    fn init(
        &self,
        advertise: SocketAddr,
        generation: u64,
        force: bool,
        networks: Networks,
    ) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let labels = [(LABEL.to_owned(), generation.to_string())];
            let spec = SwarmSpec {
                labels: Some(labels.into()),
                ..SwarmSpec::default()
            };
            let request = SwarmInitRequest {
                listen_addr: Some(advertise.to_string()),
                advertise_addr: Some(advertise.to_string()),
                force_new_cluster: Some(force),
                // A revived Swarm keeps its own.
                default_addr_pool: (networks.pool)
                    .filter(|_| !force)
                    .map(|pool| vec![pool.to_string()]),
                subnet_size: (networks.pool).filter(|_| !force).map(|_| SUBNET),
                data_path_port: Some(networks.data_port.into()),
                spec: (generation > 0).then_some(spec),
                ..SwarmInitRequest::default()
            };
            let (act, timeout) = match force {
                true => ("swarm init --force-new-cluster", REVIVE_TIMEOUT),
                false => ("swarm init", SWARM_TIMEOUT),
            };
            self.call(act, timeout, async |docker| {
                docker.init_swarm(request).await
            })
            .await
            .map(drop)
        })
    }

    fn label(&self, generation: u64) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let found = self.call("swarm inspect", QUORUM_TIMEOUT, async |docker| {
                docker.inspect_swarm().await
            });
            let found = found.await?;
            let version = found.version.and_then(|version| version.index);
            let options = UpdateSwarmOptionsBuilder::new()
                .version(version.and_then(|v| i64::try_from(v).ok()).unwrap_or(0))
                .build();
            let mut spec = found.spec.unwrap_or_default();
            let labels = spec.labels.get_or_insert_default();
            labels.insert(LABEL.to_owned(), generation.to_string());
            self.call("swarm update", QUORUM_TIMEOUT, async |docker| {
                docker.update_swarm(spec, options).await
            })
            .await
        })
    }

    fn join<'a>(
        &'a self,
        offer: &'a JoinOffer,
        advertise: SocketAddr,
    ) -> BoxFuture<'a, Result<(), EngineError>> {
        Box::pin(async move {
            // The engine uses only the first address, and gives up after 20 s.
            let manager = reach::answering(&offer.remotes).await;
            let manager = manager.ok_or_else(|| EngineError::NoManager(offer.remotes.clone()))?;
            let request = SwarmJoinRequest {
                listen_addr: Some(advertise.to_string()),
                advertise_addr: Some(advertise.to_string()),
                remote_addrs: Some(vec![manager]),
                join_token: Some(offer.token.clone()),
                ..SwarmJoinRequest::default()
            };
            self.call("swarm join", SWARM_TIMEOUT, async |docker| {
                docker.join_swarm(request).await
            })
            .await
        })
    }

    fn leave(&self, force: bool) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let options = LeaveSwarmOptionsBuilder::new().force(force).build();
            self.call("swarm leave", SWARM_TIMEOUT, async |docker| {
                docker.leave_swarm(Some(options)).await
            })
            .await
        })
    }

    fn change<'a>(
        &'a self,
        node: &'a str,
        change: NodeChange,
    ) -> BoxFuture<'a, Result<(), EngineError>> {
        Box::pin(async move {
            let role = |role| move |spec: &mut NodeSpec| spec.role = Some(role);
            match change {
                NodeChange::Promote => self.edit(node, role(NodeSpecRoleEnum::MANAGER)).await,
                NodeChange::Demote => self.edit(node, role(NodeSpecRoleEnum::WORKER)).await,
                NodeChange::Drain => self.set_availability(node, Availability::Drain).await,
                NodeChange::Pause => self.edit(node, availability(ACTIVE, PAUSE)).await,
                NodeChange::Activate => self.edit(node, availability(PAUSE, ACTIVE)).await,
                NodeChange::Remove => {
                    let options = DeleteNodeOptionsBuilder::new().force(true).build();
                    self.call("node rm", self.timeout, async |docker| {
                        docker.delete_node(node, Some(options)).await
                    })
                    .await
                }
            }
        })
    }

    fn set_temporary_replicas<'a>(
        &'a self,
        wanted: &'a TemporaryReplicas,
    ) -> BoxFuture<'a, Result<bool, EngineError>> {
        Box::pin(self.write_temporary_replicas(wanted))
    }

    fn wanted_tasks<'a>(
        &'a self,
        services: &'a [ReplicatedService],
    ) -> BoxFuture<'a, Result<Vec<WantedTask>, EngineError>> {
        Box::pin(self.list_wanted_tasks(services))
    }

    fn task_volumes(&self) -> BoxFuture<'_, Result<String, EngineError>> {
        Box::pin(self.read_task_volumes())
    }

    fn probe(&self, address: IpAddr) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let ports = [GOSSIP_PORT, proxy::PORT];
            let targets = ports.map(|port| SocketAddr::new(address, port).to_string());
            let answer = tokio::time::timeout(PROBE_TIMEOUT, reach::answering(&targets));
            matches!(answer.await, Ok(Some(_)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_for_a_missing_and_a_dead_socket_say_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("docker.sock");
        let engine = LocalEngine::new(&socket);
        let missing = engine.info().await.unwrap_err();
        assert!(matches!(missing, EngineError::NoSocket(_)), "{missing}");
        assert!(missing.to_string().contains("systemctl start docker"));
        drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
        let dead = engine.info().await.unwrap_err();
        assert!(matches!(dead, EngineError::Refused(_)), "{dead:?}");
        assert!(dead.is_unreachable());
    }

    #[tokio::test]
    async fn a_call_to_an_engine_that_does_not_answer_times_out() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("docker.sock");
        let _silent = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        let engine = LocalEngine {
            timeout: Duration::from_millis(50),
            ..LocalEngine::new(&socket)
        };
        let error = engine.info().await.unwrap_err();
        assert!(matches!(error, EngineError::Timeout { .. }), "{error:?}");
    }
}
