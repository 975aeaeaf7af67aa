//! Removes the services of `swarmer run` whose client is gone, for example because it was killed.

use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_core::model::SessionId;
use swarmer_plan::operations::run::is_abandoned;
use swarmer_plan::operations::run::request::own_files;
use swarmer_plan::operations::selection::name;
use swarmer_plan::operations::task::Task;
use swarmer_runtime::task::{Looper, Next, Shutdown, clock};

use crate::docker::{EngineError, Filter, LocalEngine};

const TICK: Duration = Duration::from_secs(5);

/// Runs on every server that manages the Swarm.
pub(crate) async fn clean_up_runs(store: Arc<Store>, engine: Arc<LocalEngine>, shutdown: Shutdown) {
    let round = async move || {
        // An engine that is not a working manager is reported elsewhere.
        if let Err(error) = remove_abandoned(&store, &engine).await {
            tracing::debug!(%error, "cannot clean up the services of `swarmer run`");
        }
        tokio::time::sleep(engine.latency().rest()).await;
        Ok(Next::OnTick)
    };
    Looper::new("cleanup of runs", TICK, &shutdown)
        .repeat_cancellable(round)
        .await;
}

async fn remove_abandoned(store: &Store, engine: &LocalEngine) -> Result<(), EngineError> {
    let runs = engine.runs().await?;
    // A client creates its session before its service, so a linearized state has the sessions of all these.
    if runs.is_empty() || store.linearize().await.is_err() {
        return Ok(());
    }
    let ids: Vec<&str> = runs.iter().map(|run| run.id()).collect();
    let tasks = Task::list(&engine.list_tasks(Filter::services(&ids)).await?);
    let has_session = |id: &str| {
        let state = store.state();
        id.parse::<SessionId>()
            .is_ok_and(|id| state.sessions().get(&id).is_some())
    };
    for run in &runs {
        if is_abandoned(run, &tasks, has_session, clock::unix_millis()) {
            engine.remove_service(name(run)).await?;
            for path in own_files(run.spec()) {
                engine.remove_run_file(&path).await?;
            }
            tracing::info!(
                service = name(run),
                "removed the service of a `swarmer run` that has ended"
            );
        }
    }
    Ok(())
}
