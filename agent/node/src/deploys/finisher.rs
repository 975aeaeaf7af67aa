//! Keeps Swarm from restarting a one-off command that exits after its deploy has ended.
//!
//! Swarm restarts the command after 5 s, so this loop runs on every manager, and needs no election. If it comes too
//! late, the command runs again: that is better than a server that stays down.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use swarmer_cluster::store::Store;
use swarmer_core::model::{NewEvent, Requester, Subject};
use swarmer_plan::deploys::exit_causes::ExitCause;
use swarmer_plan::deploys::finished::{self, Exit};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::task::TaskState;
use swarmer_plan::spec::{Service, Task};
use swarmer_runtime::task::{Looper, Next, Shutdown, clock};

use super::Deploys;
use crate::docker::{EngineError, Filter, LocalEngine};
use crate::exits::cause_of;

/// A deploy watches a new service for at least this long.
const TICK: Duration = Duration::from_secs(5);
const WHILE_WATCHING: Duration = Duration::from_secs(1);
const UPDATE_ATTEMPTS: usize = 5;
const AFTER_AN_UPDATE: Duration = Duration::from_millis(300);

pub(crate) struct Finisher {
    store: Arc<Store>,
    engine: Arc<LocalEngine>,
    deploys: Arc<Deploys>,
    /// The IDs of the ended tasks that need no further attention.
    handled: BTreeSet<String>,
    is_watching: bool,
}

impl Finisher {
    pub(crate) async fn run(
        store: Arc<Store>,
        engine: Arc<LocalEngine>,
        deploys: Arc<Deploys>,
        shutdown: Shutdown,
    ) {
        let mut this = Self {
            store,
            engine,
            deploys,
            handled: BTreeSet::new(),
            is_watching: false,
        };
        let round = async move || {
            // An engine that is not a working manager is reported elsewhere.
            if let Err(error) = this.watch().await {
                tracing::debug!(%error, "cannot check whether one-off services have finished");
            }
            tokio::time::sleep(this.engine.latency().rest()).await;
            Ok(if this.is_watching {
                Next::After(WHILE_WATCHING)
            } else {
                Next::OnTick
            })
        };
        Looper::new("one-off services", TICK, &shutdown)
            .repeat_cancellable(round)
            .await;
    }

    async fn watch(&mut self) -> Result<(), EngineError> {
        let mut services = self
            .engine
            .list_services(Filter::label(finished::MAY_FINISH))
            .await?;
        services.retain(|service| finished::is_watched(service, clock::unix_millis()));
        self.is_watching = !services.is_empty();
        let ids = Vec::from_iter(services.iter().map(|service| service.id()));
        let mut tasks = self.engine.list_tasks(Filter::services(&ids)).await?;
        tasks.retain(finished::ends_command);
        let is_new = |task: &Task| !self.handled.contains(task.id());
        let ended = (services.iter()).filter(|service| service.tasks_in(&tasks).any(is_new));
        let results = join_all(Vec::from_iter(ended.map(|service| self.finish(service)))).await;
        results.into_iter().collect::<Result<(), _>>()?;
        self.handled = tasks.iter().map(|task| task.id().to_owned()).collect();
        Ok(())
    }

    /// Repeats the update if it conflicts with another one, or if Swarm misses a task that changes at the same moment.
    async fn finish(&self, listed: &Service) -> Result<(), EngineError> {
        let name = listed.name();
        let stack = listed.label(STACK_LABEL);
        let mut has_completed = false;
        for _ in 0..UPDATE_ATTEMPTS {
            let observation = self.engine.observe_stack(stack).await?;
            let Some(service) = observation.service(name) else {
                break;
            };
            let is_due = match finished::late_exit(&observation, service) {
                Some(exit) => self.has_ended_by_itself(&exit).await,
                None => finished::has_stray_task(&observation, service),
            };
            if !is_due {
                break;
            }
            let is_written = self.deploys.finish_command(&observation, service).await?;
            // A failure has the event of a crash.
            has_completed |= is_written
                && !finished::is_finished(service.spec())
                && finished::ended_task(&observation, service)
                    .is_some_and(|task| task.state() == TaskState::Complete);
            tokio::time::sleep(AFTER_AN_UPDATE).await;
        }
        if has_completed {
            let seen = "its container exited with code 0 by itself. If it must keep running, give it `restart: always`";
            let what = format!("{name} has finished, and is not restarted");
            let event = NewEvent::new(Subject::Service(name.to_owned()), what, seen);
            self.store.add_event(Requester::Agent, event).await;
        }
        Ok(())
    }

    async fn has_ended_by_itself(&self, exit: &Exit) -> bool {
        cause_of(&self.store, exit).await == Some(ExitCause::ByItself)
    }
}
