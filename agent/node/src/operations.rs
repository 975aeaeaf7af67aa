//! Removes the services of `swarmer run` whose client is gone, for example because it was killed.

use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_core::model::SessionId;
use swarmer_plan::operations::run::is_abandoned;
use swarmer_plan::operations::run::request::own_files;
use swarmer_plan::operations::selection::name;
use swarmer_plan::operations::task::Task;
use swarmer_plan::spec::views::{ServiceView, spec_of};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

use crate::docker::{EngineError, Filter, LocalEngine};

const TICK: Duration = Duration::from_secs(5);

/// Runs on every server that manages the Swarm.
pub(crate) struct RunCleanup {
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
}

impl RunCleanup {
    pub(crate) async fn run(self, shutdown: Shutdown) {
        Looper::new("cleanup of runs", TICK, &shutdown)
            .run_cancellable(self)
            .await;
    }

    async fn remove_abandoned(&self) -> Result<(), EngineError> {
        let runs = self.engine.runs().await?;
        // A client creates its session before its service, so a linearized state has the sessions of all these.
        if runs.is_empty() || self.store.linearize().await.is_err() {
            return Ok(());
        }
        let ids: Vec<&str> = runs.iter().map(|run| ServiceView(run).id()).collect();
        let tasks = Task::list(&self.engine.list_tasks(Filter::services(&ids)).await?.into());
        let has_session = |id: &str| {
            let state = self.store.state();
            id.parse::<SessionId>()
                .is_ok_and(|id| state.sessions().get(&id).is_some())
        };
        for run in &runs {
            if is_abandoned(run, &tasks, has_session, clock::unix_millis()) {
                self.engine.remove_service(name(run)).await?;
                for path in own_files(spec_of(run)) {
                    self.engine.remove_run_file(&path).await?;
                }
                tracing::info!(
                    service = name(run),
                    "removed the service of a `swarmer run` that has ended"
                );
            }
        }
        Ok(())
    }
}

impl Round for RunCleanup {
    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn round(&mut self) -> RoundResult {
        // An engine that is not a working manager is reported elsewhere.
        if let Err(error) = Box::pin(self.remove_abandoned()).await {
            tracing::debug!(%error, "cannot clean up the services of `swarmer run`");
        }
        Ok(Next::OnTick)
    }
}
