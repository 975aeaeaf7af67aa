//! Keeps the labels of nodes that may return, as `plan::swarm::node_settings` decides, while this node's engine leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmer_cluster::store::Store;
use swarmer_core::model::NodeId;
use swarmer_plan::swarm::NODES;
use swarmer_plan::swarm::node_settings::{NODE_SETTINGS, Step, is_urgent, steps};
use swarmer_runtime::task::{Chain, Looper, Next, Round, RoundResult, Shutdown, clock};

use super::WorkError;
use crate::docker::{Filter, LocalEngine};

const TICK: Duration = Duration::from_secs(2);
/// How soon a label that an operator has changed is saved.
const SAVE_EVERY: Duration = Duration::from_secs(15);

pub(crate) struct NodeSettingsLoop {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
    pub(crate) reviewed: Instant,
}

impl NodeSettingsLoop {
    pub(crate) async fn run(self, shutdown: Shutdown) {
        Looper::new("node settings", TICK, &shutdown)
            .run_cancellable(self)
            .await;
    }

    async fn review(&self) -> Result<(), WorkError> {
        let own = NODES
            .read_or_default(&self.store.state())?
            .0
            .nodes
            .remove(&self.node);
        match own {
            Some(own) if self.engine.leads_swarm(&own.swarm).await => {}
            _ => return Ok(()),
        }
        let listed = self.engine.list_nodes(Filter::ALL).await?;
        let steps = steps(&self.store.state(), &listed)?;
        for step in steps {
            let (id, settings) = match step {
                Step::Save(id, settings) => (id, Some(settings)),
                Step::Apply(id, node, settings) => {
                    self.engine.apply_settings(&node, &settings).await?;
                    (id, None)
                }
                Step::Delete(id) => (id, None),
            };
            self.store
                .write(
                    NODE_SETTINGS
                        .named(&id.to_string())
                        .put(settings.as_ref(), None)?,
                )
                .await?;
        }
        Ok(())
    }
}

impl Round for NodeSettingsLoop {
    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn round(&mut self) -> RoundResult {
        if !is_urgent(&self.store.state()) && clock::now() - self.reviewed < SAVE_EVERY {
            return Ok(Next::OnTick);
        }
        self.reviewed = clock::now();
        // An engine that does not answer, and a lost quorum, are reported elsewhere.
        if let Err(error) = Box::pin(self.review()).await {
            tracing::debug!("cannot save the labels of the nodes: {}", Chain(&error));
        }
        Ok(Next::OnTick)
    }
}
