//! Collects what failover needs besides the Swarm's own state: probes of nodes without a lease, and the nodes'
//! reports on the volumes of their containers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use swarmer_cluster::store::Store;
use swarmer_cluster::store::report::Report;
use swarmer_core::state::State;
use swarmer_plan::facts;
use swarmer_plan::swarm::{FailoverView, Records, SwarmView};
use swarmer_runtime::task::{Shutdown, clock};

use super::revive;
use crate::docker::Engine;

/// How often a node looks at the volumes of its containers.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// How often the Swarm leader's agent reads the reports while it has an answer for every service.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// A slow cluster leader must not delay a failover for longer.
const REPORTS_TIMEOUT: Duration = Duration::from_millis(500);

/// Keeps this node's fact [`facts::TASK_VOLUMES`] up to date.
pub(super) async fn report_volumes(
    engine: Arc<dyn Engine>,
    report: Arc<Report>,
    shutdown: Shutdown,
) {
    let reporting = async {
        loop {
            // An engine that does not answer is reported elsewhere.
            if let Ok(fact) = engine.task_volumes().await {
                report.set(facts::TASK_VOLUMES, fact);
            }
            tokio::time::sleep(REPORT_INTERVAL + engine.latency().rest()).await;
        }
    };
    tokio::select! {
        () = shutdown.begun() => {}
        () = reporting => {}
    }
}

/// The part of the Swarm loop that completes [`SwarmView::failover`].
#[derive(Default)]
pub(super) struct Observer {
    reports_read: Option<Instant>,
}

impl Observer {
    /// Does nothing unless the Swarm node `own` leads the Swarm.
    pub(super) async fn observe(
        &mut self,
        engine: &dyn Engine,
        store: &Store,
        own: &str,
        swarm: &mut SwarmView,
    ) {
        let leads = swarm.nodes.iter().any(|node| node.leader && node.id == own);
        if !leads || swarm.failover.services.is_empty() {
            return;
        }
        let state = store.state();
        let records = Records::read(&state).unwrap_or_default();
        let (unreachable, reports) = tokio::join!(
            unreachable(engine, &state, &records, swarm),
            self.volume_reports(store, &records, &swarm.failover),
        );
        let seen = &mut swarm.failover;
        seen.unreachable = unreachable;
        seen.volume_reports = reports;
        if seen.needs_tasks() {
            let tasks = engine.wanted_tasks(&seen.services).await;
            let tasks = tasks.inspect_err(|error| tracing::debug!("failover waits: {error}"));
            seen.tasks = tasks.ok();
        }
    }

    async fn volume_reports(
        &mut self,
        store: &Store,
        records: &Records,
        seen: &FailoverView,
    ) -> Vec<BTreeMap<String, bool>> {
        let now = clock::now();
        let is_known =
            |key| (records.failovers.iter()).any(|at| at.value.volumes.contains_key(key));
        let mut candidates = (seen.services.iter())
            .filter(|service| service.obstacle.is_none() && service.replicas.asked > 0);
        let is_recent = (self.reports_read).is_some_and(|then| now < then + REFRESH_INTERVAL);
        if is_recent && candidates.all(|service| is_known(&service.image_key)) {
            return Vec::new();
        }
        let status = match tokio::time::timeout(REPORTS_TIMEOUT, revive::ask(store)).await {
            Ok(Ok(status)) => status,
            Ok(Err(error)) => {
                tracing::debug!(%error, "failover cannot read the nodes' volume reports");
                return Vec::new();
            }
            Err(_) => {
                tracing::debug!("failover cannot read the nodes' volume reports in time");
                return Vec::new();
            }
        };
        self.reports_read = Some(now);
        let leases = status.leases.iter();
        let reports = leases.filter_map(|lease| facts::TASK_VOLUMES.get(&lease.report));
        reports.collect()
    }
}

/// Probes the nodes whose lease has lapsed and that the Swarm has not given up yet.
async fn unreachable(
    engine: &dyn Engine,
    state: &State,
    records: &Records,
    swarm: &SwarmView,
) -> BTreeSet<String> {
    let mut probes = Vec::new();
    for (member, entry) in records.nodes.iter().flat_map(|at| &at.value.nodes) {
        let is_up = (swarm.nodes.iter()).any(|node| node.id == entry.swarm && !node.down);
        if let Some(member) = state.member(*member)
            && member.status.is_unreachable()
            && is_up
        {
            let id = entry.swarm.clone();
            let probe = engine.probe(member.address);
            probes.push(async move { (!probe.await).then_some(id) });
        }
    }
    join_all(probes).await.into_iter().flatten().collect()
}
