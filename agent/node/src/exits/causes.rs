//! Reports why this node's containers have exited, and reads that report on a server.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_plan::deploys::exit_causes::{EXIT_CAUSES, ExitCause, ExitCauses};
use swarmer_plan::deploys::finished::{Exit, last_exit};
use swarmer_plan::facts;
use swarmer_plan::spec::Service;
use swarmer_plan::stacks::observation::Observation;
use swarmer_runtime::task::{Shutdown, clock};

use super::memory::MemoryKills;
use crate::docker::{Containers as _, EngineError, Event, LocalEngine};

const RECONNECT: Duration = Duration::from_secs(5);
/// A container that was running before the agent subscribed to events may already have been told to stop. It is
/// assumed to obey within this time.
const UNSEEN_STOP: Duration = Duration::from_secs(120);
/// A node's report arrives with its next lease renewal.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const REPORT_POLL: Duration = Duration::from_millis(100);
/// A deploy assumes that nobody has stopped a task that lived for less than this.
const QUICK_EXIT: Duration = Duration::from_secs(5);

/// Returns whether the machine is shutting down.
type IsStopping = fn() -> BoxFuture<'static, bool>;

/// Keeps this node's fact [`EXIT_CAUSES`] up to date.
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
    let mut events = engine.events().await?;
    let begun = clock::now();
    let older = engine.running().await?;
    let listed = clock::now();
    causes.retain_signals(&older);
    while let Some(event) = events.next().await {
        match event? {
            Event::Signal { container, .. } => causes.signalled(container),
            Event::Exited(container) => {
                // The first events are from before the listing.
                let may_be_older = older.contains(&container) || listed.elapsed() < RECONNECT;
                // At a shutdown, systemd may signal containers without Docker's help.
                let is_doubtful = may_be_older && begun.elapsed() < UNSEEN_STOP
                    || !causes.is_signalled(&container) && machine_is_stopping().await;
                let was_signalled = causes.is_signalled(&container);
                causes.exited(&container, is_doubtful);
                report.set(EXIT_CAUSES, causes.to_fact());
                if !was_signalled {
                    kills.check(engine, &container, report).await;
                }
            }
            Event::Container(_) | Event::Service => {}
        }
    }
    Ok(())
}

/// Waits for the report of the container's node. An exit that the node does not report counts as a stop, because the
/// node may be rebooting. `None` if the node's version does not report exits.
pub(crate) async fn cause_of(store: &Store, exit: &Exit) -> Option<ExitCause> {
    let reported = async {
        loop {
            if let Ok(leader) = store.leader()
                && let Ok(Answer::Status(status)) = leader.ask(Question::Status).await
                && let mut reports = status.leases.iter().map(|lease| &lease.report)
                && let Some(report) =
                    reports.find(|report| report.get(facts::SWARM_NODE.key) == Some(&exit.node))
            {
                let cause = ExitCauses::find(report.get(EXIT_CAUSES.key)?, &exit.container);
                if cause.is_some() {
                    return cause;
                }
            }
            tokio::time::sleep(REPORT_POLL).await;
        }
    };
    let cause = tokio::time::timeout(REPORT_TIMEOUT, reported).await;
    cause.unwrap_or(Some(ExitCause::Stopped))
}

/// Whether the container that has exited during a deploy was stopped.
pub(crate) async fn was_stopped(
    store: &Store,
    observation: &Observation,
    service: &Service,
) -> bool {
    match last_exit(observation, service) {
        Some(exit) if exit.lifetime >= QUICK_EXIT => {
            cause_of(store, &exit).await == Some(ExitCause::Stopped)
        }
        _ => false,
    }
}
