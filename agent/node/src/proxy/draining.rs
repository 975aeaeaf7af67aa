//! Records in the cluster state which tasks Swarm is about to stop, so that every proxy drains them first.
//!
//! Docker has no event for a task's desired state. Each server therefore lists the tasks of a service or a node
//! after an event about it, and for as long as the service's update lasts. Nothing is polled at other times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _};
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::Store;
use swarmer_plan::proxy::{DRAINING, drain_poll_interval, stopping_containers};
use swarmer_runtime::task::{Chain, Looper, Next, Round, RoundResult, Shutdown, clock};

use super::records::{self, ProxyError};
use crate::docker::{Filter, LocalEngine, Updated};

/// How long tasks are listed after an event, or after the service was last seen updating.
const WATCH: Duration = Duration::from_secs(3);
/// Expired entries are removed at this interval.
const TICK: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(1);

pub struct DrainLoop {
    node: Arc<LocalNode>,
    store: Arc<Store>,
    engine: Arc<LocalEngine>,
    events: Option<BoxStream<'static, Updated>>,
    /// The events since the last round.
    received: Vec<Updated>,
    /// An update may be in progress that is not watched, because events were missed or its watch has expired.
    is_outdated: bool,
    /// The IDs of the services that have a site, as of the last event.
    proxied: BTreeSet<String>,
    /// The services and nodes whose tasks are listed, and until when.
    watched: BTreeMap<Updated, Instant>,
    /// The sum of the listed tasks' versions, and when it last changed.
    last_change: (u64, Instant),
}

impl DrainLoop {
    pub fn run(
        node: Arc<LocalNode>,
        store: Arc<Store>,
        engine: Arc<LocalEngine>,
        shutdown: &Shutdown,
    ) -> impl Future<Output = ()> + use<> {
        let work = Self {
            node,
            store,
            engine,
            events: None,
            received: Vec::new(),
            is_outdated: true,
            proxied: BTreeSet::new(),
            watched: BTreeMap::new(),
            last_change: (0, clock::now()),
        };
        Looper::new("task draining", TICK, shutdown).run(work)
    }

    fn receive(&mut self, event: Option<Updated>) {
        match event {
            Some(event) => self.received.push(event),
            None => self.events = None,
        }
    }

    fn read_proxied(&mut self) {
        let state = self.store.state();
        let setting = records::setting(&state).ok().flatten();
        let setting = setting.filter(|setting| !setting.certificates_only);
        let found = setting.and_then(|setting| records::sites(&state, &setting, &self.node).ok());
        let sites = found.iter().flat_map(|found| &found.sites);
        self.proxied = sites.map(|site| site.service_id().to_owned()).collect();
    }

    /// Starts to watch what the events are about, and stops watching the updates that have ended.
    async fn update_watched(&mut self) {
        let now = clock::now();
        self.is_outdated |= self.watched.values().any(|until| *until <= now);
        if self.is_outdated || !self.received.is_empty() {
            self.read_proxied();
        }
        self.is_outdated &= !self.proxied.is_empty();
        if self.is_outdated {
            let updating = self.engine.updating_services().await;
            // An engine that is no manager refuses for good, but an election among the managers ends.
            self.is_outdated = updating
                .as_ref()
                .is_err_and(|error| !error.is_not_manager());
            let updating = updating.unwrap_or_default().into_iter();
            self.received.extend(updating.map(Updated::Service));
        }
        let events = self.received.drain(..);
        self.watched
            .extend(events.map(|event| (event, now + WATCH)));
        self.watched.retain(|updated, until| {
            let is_relevant = match updated {
                Updated::Service(id) => self.proxied.contains(id),
                Updated::Node(_) => !self.proxied.is_empty(),
            };
            is_relevant && *until > now
        });
    }

    /// Lists the watched tasks, records those that are stopping, and returns the time until the next listing.
    async fn poll(&mut self) -> Result<Duration, ProxyError> {
        let mut services = Vec::new();
        let mut nodes = Vec::new();
        for updated in self.watched.keys() {
            match updated {
                Updated::Service(id) => services.push(id.as_str()),
                Updated::Node(id) => nodes.push(id.as_str()),
            }
        }
        let failed = |error| ProxyError::Wrong(Chain(&error).to_string());
        let (of_services, of_nodes) = tokio::join!(
            self.engine.tasks_of_listed(&services),
            self.engine.list_tasks(Filter::nodes(&nodes))
        );
        // A node that was removed meanwhile makes its query fail.
        let mut tasks = [of_services.map_err(failed)?, of_nodes.unwrap_or_default()].concat();
        tasks.retain(|task| self.proxied.contains(task.service_id()));
        let mut stopping = stopping_containers(&tasks, clock::unix_millis());
        let known = self.store.state().get(DRAINING)?;
        stopping.retain(|id, _| !known.containers.contains_key(id));
        if !stopping.is_empty() {
            // Swarm cannot stop the tasks on a node that is down, and they may be the last ones that serve.
            let ready = self.engine.ready_nodes().await.map_err(failed)?;
            stopping.retain(|_, node| ready.contains(node));
        }
        self.record(&stopping.into_keys().collect()).await?;
        let versions = tasks
            .iter()
            .map(|task| task.version())
            .fold(0, u64::wrapping_add);
        let now = clock::now();
        if versions != self.last_change.0 {
            self.last_change = (versions, now);
        }
        let unchanged = now.saturating_duration_since(self.last_change.1);
        Ok(drain_poll_interval(&tasks, unchanged))
    }

    async fn record(&mut self, stopping: &BTreeSet<String>) -> Result<(), ProxyError> {
        let known = self.store.state().get(DRAINING)?;
        let mut wanted = known.clone();
        let now = clock::unix_millis();
        wanted.update(stopping, now);
        if wanted == known {
            return Ok(());
        }
        let update = self.store.update(DRAINING, |record| {
            record.update(stopping, now);
            Ok(())
        });
        update.await.map(drop)
    }
}

impl Round for DrainLoop {
    async fn wake(&mut self) {
        let event = match &mut self.events {
            Some(events) => events.next().await,
            None => std::future::pending().await,
        };
        self.receive(event);
        if self.events.is_none() {
            // The stream of an engine that is down ends at once.
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Other loops report an engine that is down or a cluster without a leader, so errors are only debug messages.
    async fn round(&mut self) -> RoundResult {
        if self.events.is_none() {
            self.events = self.engine.update_events().await.ok();
            self.is_outdated = true;
        }
        while let Some(events) = &mut self.events
            && let Some(event) = events.next().now_or_never()
        {
            self.receive(event);
        }
        if self.events.is_none() {
            return Ok(Next::After(RETRY));
        }
        self.update_watched().await;
        let pause = self.poll().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot find the tasks that Swarm is about to stop");
            RETRY
        });
        if !self.watched.is_empty() {
            Ok(Next::After(pause))
        } else if self.is_outdated {
            Ok(Next::After(WATCH))
        } else {
            Ok(Next::OnTick)
        }
    }
}
