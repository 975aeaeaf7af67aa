//! Reports the services whose containers have failed, while this node's engine leads the Swarm.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_cluster::store::report::Report;
use swarmer_core::model::{NodeId, facts};
use swarmer_plan::health::FailedService;
use swarmer_plan::swarm::NODES;
use swarmer_runtime::task::{Looper, Next, Round, Shutdown};

use crate::docker::services::cluster_nodes;
use crate::docker::{EngineError, LocalEngine};

const TICK: Duration = Duration::from_secs(5);

pub(crate) struct FailureReporter {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
    pub(crate) report: Arc<Report>,
    /// See [`LocalEngine::failed_services`].
    pub(crate) settled: Option<u64>,
}

impl FailureReporter {
    pub(crate) async fn run(self, shutdown: Shutdown) {
        // A round may wait for an engine that has no quorum, and can safely be cancelled at any step.
        tokio::select! {
            () = Looper::new("failed services", TICK, &shutdown).run(self) => {}
            () = shutdown.begun() => {}
        }
    }

    async fn failed(&mut self) -> Result<Vec<FailedService>, EngineError> {
        let state = self.store.state();
        let (nodes, _) = NODES.read_or_default(&state).unwrap_or_default();
        let members = cluster_nodes(&state);
        drop(state);
        match nodes.nodes.get(&self.node) {
            Some(own) if self.engine.leads_swarm(&own.swarm).await => {
                let failed = self.engine.failed_services(&members, &mut self.settled);
                failed.await
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Round for FailureReporter {
    type Error = Infallible;

    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn wake(&mut self) {
        std::future::pending().await
    }

    async fn round(&mut self) -> Result<Next, Infallible> {
        match Box::pin(self.failed()).await {
            Ok(failed) => {
                let fact = serde_json::to_string(&failed).ok();
                let fact = fact.filter(|_| !failed.is_empty()).unwrap_or_default();
                self.report.set(facts::SWARM_EXITS, fact);
            }
            // An engine that does not answer is reported elsewhere.
            Err(error) => tracing::debug!(%error, "cannot list the services that have failed"),
        }
        Ok(Next::OnTick)
    }
}
