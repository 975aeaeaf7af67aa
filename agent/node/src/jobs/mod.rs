//! The scheduler of jobs. It runs on every server, and acts on one: the leader, unless the leader's engine is down.
//!
//! Every decision is stored with a compare-and-set before the Swarm is changed, so two servers that both act for a
//! moment still start each run once (J1).

mod runner;

use std::sync::Arc;
use std::time::{Duration, Instant};

pub(crate) use runner::Runner;

use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{StoreError, Watch};
use swarmer_core::model::{NodeId, Topic};
use swarmer_core::state::{RecordError, State};
use swarmer_plan::deploys::DEPLOYS;
use swarmer_plan::deploys::executors::Executors;
use swarmer_plan::facts;
use swarmer_plan::jobs::{self, EXECUTOR, JOBS, Schedulers};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

use crate::docker::EngineError;

/// The tick while there are no jobs. It finds the templates that plain Docker commands have created.
const IDLE: Duration = Duration::from_secs(15);
/// The tick between runs. It also limits how long a new leader takes to notice that it leads.
const BETWEEN_RUNS: Duration = Duration::from_secs(3);
const DURING_RUN: Duration = Duration::from_secs(1);
const AFTER_PROGRESS: Duration = Duration::from_millis(100);
/// A server whose engine has not answered for this long passes the jobs on to the next server.
const HAND_OVER_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

pub(crate) struct Scheduler {
    node: NodeId,
    runner: Runner,
    /// Whether this server's engine is meant to manage the Swarm.
    is_manager: bool,
    report: Arc<Report>,
    watch: Watch,
    /// The [`version`] of the state in the last round.
    seen: u64,
    failing_since: Option<Instant>,
}

/// Changes whenever a job or a deploy does.
fn version(state: &State) -> u64 {
    let entries = JOBS.entries(state).chain(DEPLOYS.entries(state));
    let entries = entries.chain(EXECUTOR.entries(state));
    entries.fold(0, |sum, (.., index)| sum.wrapping_add(index))
}

fn schedulers(state: &State, leader: NodeId) -> Schedulers {
    let (recorded, written) = EXECUTOR.read(state).unwrap_or_default();
    Schedulers {
        leader,
        capable: Executors::of(state.members()).all,
        recorded,
        has_jobs: JOBS.entries(state).next().is_some(),
        has_newer_deploy: DEPLOYS.entries(state).any(|(.., index)| index > written),
    }
}

impl Scheduler {
    pub(crate) async fn run(
        node: NodeId,
        runner: Runner,
        is_manager: bool,
        report: Arc<Report>,
        shutdown: Shutdown,
    ) {
        let this = Self {
            node,
            watch: runner.store.watch(vec![Topic::Internal]),
            runner,
            is_manager,
            report,
            seen: 0,
            failing_since: None,
        };
        Looper::new("scheduled jobs", IDLE, &shutdown)
            .run_cancellable(this)
            .await;
    }

    async fn hand_over(&mut self, state: &State, leader: NodeId) -> Result<(), JobError> {
        let since = *self.failing_since.get_or_insert_with(clock::now);
        let is_due = clock::now().duration_since(since) >= HAND_OVER_AFTER;
        let next = schedulers(state, leader).hand_over();
        if let Some(next) = next
            && (is_due || !self.is_manager)
        {
            self.failing_since = None;
            let put = EXECUTOR.put(Some(&next), None)?;
            self.runner.store.write(put).await?;
        }
        Ok(())
    }

    /// Returns how long to wait until the next round.
    async fn act(&mut self, state: &State, leader: NodeId) -> Result<Duration, JobError> {
        if !self.is_manager {
            // The pause keeps servers without Docker from passing the jobs around at full speed.
            if version(state) != 0 {
                tokio::time::sleep(BETWEEN_RUNS).await;
            }
            return self.hand_over(state, leader).await.map(|()| IDLE);
        }
        match self.runner.run_once().await {
            Ok(has_progressed) => {
                self.failing_since = None;
                Ok(if has_progressed {
                    AFTER_PROGRESS
                } else {
                    until_needed(state)
                })
            }
            // An engine that is not a working manager is reported elsewhere.
            Err(JobError::Engine(error)) => {
                tracing::debug!(%error, "cannot list the services of scheduled jobs");
                self.hand_over(state, leader).await.map(|()| pause(state))
            }
            Err(error) => Err(error),
        }
    }
}

fn pause(state: &State) -> Duration {
    match JOBS.entries(state).next() {
        Some(_) => BETWEEN_RUNS,
        None => IDLE,
    }
}

/// The time until a job is due, or until its run is looked at again.
fn until_needed(state: &State) -> Duration {
    let now = clock::unix_millis();
    jobs::all(state)
        .filter_map(|(_, job)| match job.active() {
            Some(_) => Some(DURING_RUN),
            None => job
                .next_due(job.handled_until)
                .map(|due| (due - now).max(AFTER_PROGRESS)),
        })
        .fold(pause(state), Duration::min)
}

impl Round for Scheduler {
    async fn wake(&mut self) {
        while version(&self.runner.store.state()) == self.seen {
            self.watch.changed().await;
        }
    }

    async fn round(&mut self) -> RoundResult {
        let state = self.runner.store.state();
        self.seen = version(&state);
        self.report.set(facts::JOB_FINDINGS, jobs::report(&state));
        let leader = self.runner.store.contact().leader;
        let Some(leader) =
            leader.filter(|leader| schedulers(&state, *leader).current() == self.node)
        else {
            self.failing_since = None;
            return Ok(Next::After(pause(&state)));
        };
        Ok(Next::After(self.act(&state, leader).await?))
    }
}
