//! The client for the engine's local socket.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::{SwarmInitRequest, SwarmJoinRequest, SwarmSpec};
use bollard::query_parameters::{
    DeleteNodeOptionsBuilder, LeaveSwarmOptionsBuilder, UpdateSwarmOptionsBuilder,
};
use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use swarmer_plan::network::encryption::DEFAULT_MTU;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::latency::{Latency, MAX_EXTRA_TIME};
use swarmer_plan::swarm::Availability::{Active, Drain, Pause};
use swarmer_plan::swarm::{
    EngineInfo, JoinOffer, LABEL, Networks, ReplicatedService, SwarmView, TemporaryReplicas,
    WantedTask,
};
use swarmer_runtime::http_client::Request;
use swarmer_runtime::task::clock;

use super::error::EngineError;
use super::failover::ReplicatedServices;
use super::lists::{Filter, parse_list};
use super::polled::Polled;
use super::{Additions, Engine, NodeChange, reach, read};

/// The timeout of most calls. A slow engine gets more time for all calls: see [`Latency`].
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of calls that need the Swarm's quorum. Without a quorum, Docker would take 20 s to refuse them.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// For init, join and leave. Docker answers a join after 20 s at the latest, and then goes on in the
/// background.
const SWARM_TIMEOUT: Duration = Duration::from_secs(30);
/// A recovered Swarm may have to wait for an election.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The prefix of each network's addresses, as Docker has it by default.
const SUBNET: u32 = 24;

/// The call whose duration is measured. The agent makes it every few seconds, and it involves no other node, unlike
/// `info` and `volume ls` on a manager.
const MEASURED: &str = "container ls";

/// bollard 0.21 sends no API version, so every engine answers in its newest one, and its minimum does not matter.
pub struct LocalEngine {
    pub(crate) socket: PathBuf,
    /// The timeout of most calls while the engine is fast.
    pub(super) timeout: Duration,
    client: Mutex<Option<Docker>>,
    last_info: Mutex<Option<EngineInfo>>,
    latency: Mutex<Latency>,
    created: Instant,
    pub(super) polled: Polled,
    pub(crate) additions: Arc<Additions>,
}

impl LocalEngine {
    /// `socket` is usually `/var/run/docker.sock`. It is opened with the first call.
    pub fn new(socket: &Path) -> Self {
        Self {
            socket: socket.to_owned(),
            timeout: TIMEOUT,
            client: Mutex::new(None),
            last_info: Mutex::new(None),
            latency: Mutex::default(),
            created: clock::now(),
            polled: Polled::default(),
            additions: Arc::default(),
        }
    }

    /// How fast the engine has answered recently.
    pub fn latency(&self) -> Latency {
        *self.latency.lock()
    }

    /// Records that the engine has just answered a call that was sent at `asked`.
    fn answered(&self, act: &str, asked: Instant) {
        if act == MEASURED {
            let age = |at: Instant| at.saturating_duration_since(self.created);
            self.latency.lock().record(age(asked), age(clock::now()));
        }
    }

    /// Runs `call` with a timeout, which is `usual` for a fast engine and longer for a slow one. The timeout
    /// also grows if the engine turns out to be slow during the call.
    pub(super) fn within<T>(
        &self,
        act: &'static str,
        usual: Duration,
        call: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, EngineError>> {
        // Boxed before the `async` block, so that the large future of a call is no part of its caller's.
        let mut call = Box::pin(call);
        async move {
            let mut after = Duration::ZERO;
            loop {
                let limit = self.latency().timeout(usual);
                if limit <= after {
                    return Err(EngineError::Timeout { act, after });
                }
                if let Ok(answer) = tokio::time::timeout(limit - after, &mut call).await {
                    return Ok(answer);
                }
                after = limit;
            }
        }
    }

    /// The first call, and the first after a failed connection, waits for a ping. A starting engine collects abandoned
    /// requests in its socket, and would start several programs for each `info` or `version`.
    pub(super) async fn client(&self) -> Result<Docker, EngineError> {
        let present = self.client.lock().clone();
        if let Some(client) = present {
            return Ok(client);
        }
        let act = "ping";
        let pinged = async {
            // The other constructors pin bollard's API version, which older engines refuse.
            let client = Docker::connect_with_host(&format!("unix://{}", self.socket.display()))?;
            let client = client.with_timeout(RECOVERY_TIMEOUT + MAX_EXTRA_TIME);
            client.ping().await?;
            *self.client.lock() = Some(client.clone());
            Ok(client)
        };
        let client = self.within(act, self.timeout, pinged).await?;
        client.map_err(|cause| EngineError::of(act, &self.socket, cause))
    }

    /// Runs a bollard call, with `limit` instead of bollard's own timeout. bollard escapes the names in paths.
    pub(super) async fn call<T, F>(
        &self,
        act: &'static str,
        limit: Duration,
        ask: impl FnOnce(Docker) -> F,
    ) -> Result<T, EngineError>
    where
        F: Future<Output = Result<T, bollard::errors::Error>>,
    {
        let failed = |cause| EngineError::of(act, &self.socket, cause);
        let ask = |client: Docker| ask(client.with_timeout(Duration::MAX)).map_err(failed);
        self.after_ping(act, limit, ask).await
    }

    /// Runs a bollard or raw JSON call once the engine has answered a ping, with a timeout, and records its latency.
    pub(super) async fn after_ping<T, F>(
        &self,
        act: &'static str,
        limit: Duration,
        ask: impl FnOnce(Docker) -> F,
    ) -> Result<T, EngineError>
    where
        F: Future<Output = Result<T, EngineError>>,
    {
        let client = self.client().await?;
        let asked = clock::now();
        let answer = self.within(act, limit, ask(client)).await?;
        match &answer {
            Ok(_) => self.answered(act, asked),
            Err(error) if error.is_unreachable() => *self.client.lock() = None,
            Err(_) => {}
        }
        answer
    }

    /// How long a read of the Swarm's state waits before it is sent again.
    fn repeat_after(&self) -> Duration {
        REPEAT_AFTER + self.latency().rest()
    }

    /// Returns the last `info` once the engine answers as a manager of the same Swarm. Docker shares one answer
    /// among all callers of `info`, and that answer takes 30 s if it waits for a Swarm leader that has died.
    async fn still_manages(&self) -> Option<EngineInfo> {
        let last = self.last_info.lock().clone();
        let last = last.filter(|last| last.cluster.is_some())?;
        loop {
            let interval = self.repeat_after();
            tokio::time::sleep(interval).await;
            let docker = self.client().await.ok()?;
            if let Ok(swarm) = repeated(interval, || docker.inspect_swarm()).await {
                return (swarm.id == last.cluster).then_some(last);
            }
        }
    }

    /// All services with their task counts, as failover needs them and as JSON.
    async fn services_with_counts(
        &self,
    ) -> Result<Arc<(ReplicatedServices, Vec<Service>)>, EngineError> {
        let act = "service ls";
        let listing = self.send(act, Request::get("/services?status=true"));
        let body = self.within(act, QUORUM_TIMEOUT, listing).await??;
        self.polled.services_with_counts.parse(body, |body| {
            let mut services: Vec<Service> = parse_list(act, body)?;
            let replicated = ReplicatedServices::read(&services);
            // Only failover reads the previous specifications, which are half of the list's size.
            for service in &mut services {
                service.set_previous_spec(Value::Null);
            }
            Ok((replicated, services))
        })
    }

    /// Asks for the tasks of paused nodes, which are few.
    async fn count_tasks(&self, view: &mut SwarmView) -> Result<(), EngineError> {
        let paused = view.nodes.iter().filter(|node| node.availability == Pause);
        let ids: Vec<&str> = paused.map(|node| node.id.as_str()).collect();
        let tasks = self.list_tasks(Filter::nodes(&ids));
        let tasks = self.within("node ps", QUORUM_TIMEOUT, tasks).await??;
        for node in &mut view.nodes {
            let own = tasks.iter();
            node.outdated_tasks = own
                .filter(|task| task.node_id() == node.id)
                .filter(|task| read::is_outdated(task))
                .count();
        }
        Ok(())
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

/// Repeats a read while it waits, and returns the first answer. A manager forwards reads to the Swarm's leader, and
/// those sent to a dead leader hang even after the next one is elected. Only the first attempt and the latest one stay
/// open, so that attempts do not pile up in an overloaded engine.
async fn repeated<F: Future>(interval: Duration, read: impl Fn() -> F) -> F::Output {
    let again = async {
        tokio::time::sleep(interval).await;
        loop {
            if let Ok(answer) = tokio::time::timeout(interval, Box::pin(read())).await {
                return answer;
            }
        }
    };
    tokio::select! {
        answer = Box::pin(read()) => answer,
        answer = again => answer,
    }
}

impl Engine for LocalEngine {
    fn latency(&self) -> Latency {
        Self::latency(self)
    }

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
                    repeated(self.repeat_after(), || docker.inspect_swarm()).await
                })
                .await?;
            let nodes = self.list_nodes(Filter::ALL);
            let nodes = self.within("node ls", QUORUM_TIMEOUT, nodes).await??;
            let listed = self.services_with_counts().await?;
            let (for_failover, services) = &*listed;
            let mut view = read::swarm(swarm, &nodes, services);
            self.count_tasks(&mut view).await?;
            let replicated = &mut view.failover.services;
            *replicated = for_failover.current();
            self.find_surplus(services, replicated).await?;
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
                // A recovered Swarm keeps its address pool.
                default_addr_pool: (networks.pool)
                    .filter(|_| !force)
                    .map(|pool| vec![pool.to_string()]),
                subnet_size: (networks.pool).filter(|_| !force).map(|_| SUBNET),
                data_path_port: Some(networks.data_port.into()),
                spec: (generation > 0).then_some(spec),
                ..SwarmInitRequest::default()
            };
            let (act, timeout) = if force {
                ("swarm init --force-new-cluster", RECOVERY_TIMEOUT)
            } else {
                ("swarm init", SWARM_TIMEOUT)
            };
            self.call(act, timeout, async |docker| {
                docker.init_swarm(request).await
            })
            .await?;
            let mtu = super::mtu_at(advertise.ip()).filter(|mtu| !force && *mtu < DEFAULT_MTU);
            if let Some(mtu) = mtu
                && let Err(error) = self.fit_ingress(mtu).await
            {
                tracing::warn!(
                    mtu,
                    "cannot give the network ingress this host's MTU: {error}"
                );
            }
            Ok(())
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
                listen_addr: advertise.to_string(),
                advertise_addr: Some(advertise.to_string()),
                remote_addrs: vec![manager],
                join_token: offer.token.expose().to_owned(),
                ..SwarmJoinRequest::default()
            };
            self.call("swarm join", SWARM_TIMEOUT, async |docker| {
                docker.join_swarm(request).await
            })
            .await
        })
    }

    fn kill_tasks(&self) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            for (id, _) in self.inventory().await?.tasks() {
                self.kill_container(id).await?;
            }
            Ok(())
        })
    }

    fn leave(&self, force: bool) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let options = LeaveSwarmOptionsBuilder::new().force(force).build();
            self.call("swarm leave", SWARM_TIMEOUT, async |docker| {
                docker.leave_swarm(Some(options)).await
            })
            .await?;
            if let Err(error) = self.remove_stopped_tasks().await {
                tracing::warn!(%error, "cannot remove the containers of the former Swarm node");
            }
            Ok(())
        })
    }

    fn change<'a>(
        &'a self,
        node: &'a str,
        change: NodeChange,
    ) -> BoxFuture<'a, Result<(), EngineError>> {
        Box::pin(async move {
            match change {
                NodeChange::Promote => self.set_node_field(node, "Role", "manager").await,
                NodeChange::Demote => self.set_node_field(node, "Role", "worker").await,
                NodeChange::Drain => self.set_availability(node, Drain).await,
                NodeChange::Pause => self
                    .change_availability(node, Active, Pause)
                    .await
                    .map(drop),
                NodeChange::Activate => self
                    .change_availability(node, Pause, Active)
                    .await
                    .map(drop),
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

    fn task_volumes(&self) -> BoxFuture<'_, Result<BTreeMap<String, bool>, EngineError>> {
        Box::pin(self.read_task_volumes())
    }

    fn probe(&self, address: IpAddr) -> BoxFuture<'_, bool> {
        Box::pin(reach::is_running(address))
    }
}

#[cfg(test)]
mod tests;
