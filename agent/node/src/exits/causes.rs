//! Reports why this node's containers have exited, and reads that report on a server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_core::model::UnixMillis;
use swarmer_plan::deploys::exit_causes::{EARLIER_CONTAINERS, EXIT_CAUSES, ExitCauses, short};
use swarmer_plan::facts;
use swarmer_plan::spec::labels::SERVICE_NAME_LABEL;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::task::{Shutdown, clock};

use super::memory::MemoryKills;
use crate::docker::{Containers as _, EngineError, Event, LocalEngine};

const RECONNECT: Duration = Duration::from_secs(5);

/// Returns whether the machine is shutting down.
type IsStopping = fn() -> BoxFuture<'static, bool>;

/// Keeps this node's facts [`EXIT_CAUSES`] and [`EARLIER_CONTAINERS`] up to date.
pub(crate) async fn report_causes(
    engine: Arc<LocalEngine>,
    report: Arc<Report>,
    machine_is_stopping: IsStopping,
    shutdown: Shutdown,
) {
    let reporting = async {
        let mut causes = ExitCauses::default();
        let mut kills = MemoryKills::default();
        report.set(EXIT_CAUSES, causes.to_fact());
        loop {
            // An engine that does not answer is reported elsewhere.
            if let Err(error) = follow(
                &engine,
                &mut causes,
                &mut kills,
                &report,
                machine_is_stopping,
            )
            .await
            {
                tracing::debug!(%error, "cannot follow the exits of containers");
            }
            tokio::time::sleep(clock::on_beat(RECONNECT)).await;
        }
    };
    tokio::select! {
        biased;
        () = shutdown.begun() => {}
        () = reporting => {}
    }
}

async fn follow(
    engine: &LocalEngine,
    causes: &mut ExitCauses,
    kills: &mut MemoryKills,
    report: &Report,
    machine_is_stopping: IsStopping,
) -> Result<(), EngineError> {
    // The events that Docker still has explain the exits during the agent's absence.
    let mut events = engine.events_since(0).await?;
    let engine_start = engine.start_time().await?;
    let exited = engine.exited_containers(SERVICE_NAME_LABEL).await?;
    let exited = Vec::from_iter(exited.iter().map(ListedContainerView));
    let is_earlier = |container: &ListedContainerView| {
        UnixMillis(container.created_seconds().saturating_mul(1000)) < engine_start
    };
    let mut services = BTreeSet::new();
    let last = exited.iter().filter(|container| {
        is_earlier(container) && services.insert(container.label(SERVICE_NAME_LABEL))
    });
    let last = Vec::from_iter(last.map(|container| short(container.id()).to_owned()));
    report.set(EARLIER_CONTAINERS, (engine_start, last));
    causes.retain_signals(&engine.running().await?);
    while let Some(event) = events.next().await {
        match event? {
            Event::Signal { container, .. } => causes.signalled(container),
            Event::Exited(container) => {
                let past = exited.iter().find(|listed| listed.id() == container);
                // A starting engine reports the containers that it finds dead as if they had just exited.
                if past.is_some_and(is_earlier) {
                    continue;
                }
                let may_have_crashed = past.is_none() && !causes.is_signalled(&container);
                causes.exited(&container, may_have_crashed && machine_is_stopping().await);
                // A server that learns the cause may remove the container.
                if may_have_crashed {
                    kills.check(engine, &container, report).await;
                }
                report.set(EXIT_CAUSES, causes.to_fact());
            }
            Event::Container(_) | Event::Service => {}
        }
    }
    Ok(())
}

/// The report of the node with this ID in the Swarm, if the leader has one.
pub(crate) async fn report_of(store: &Store, node: &str) -> Option<BTreeMap<String, String>> {
    let Ok(Answer::Status(status)) = store.leader().ok()?.ask(Question::Status).await else {
        return None;
    };
    let mut reports = status.leases.iter().map(|lease| &lease.report);
    let is_wanted = |id: &String| id == node;
    let found = reports.find(|report| report.get(facts::SWARM_NODE.key).is_some_and(is_wanted));
    found.cloned()
}
