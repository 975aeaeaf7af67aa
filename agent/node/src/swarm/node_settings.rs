//! Keeps the labels of unreachable nodes, as `plan::swarm::node_settings` decides, while this node's engine leads.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_core::model::NodeId;
use swarmer_plan::swarm::NODES;
use swarmer_plan::swarm::node_settings::{NODE_SETTINGS, Step, is_needed, steps};
use swarmer_runtime::task::{Chain, Looper, Next, Round, Shutdown};

use super::WorkError;
use crate::docker::{Filter, LocalEngine};

const TICK: Duration = Duration::from_secs(2);

pub(crate) struct NodeSettingsLoop {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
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
    type Error = Infallible;

    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn round(&mut self) -> Result<Next, Infallible> {
        // An engine that does not answer, and a lost quorum, are reported elsewhere.
        if is_needed(&self.store.state())
            && let Err(error) = Box::pin(self.review()).await
        {
            tracing::debug!(
                "cannot keep the labels of unreachable nodes: {}",
                Chain(&error)
            );
        }
        Ok(Next::OnTick)
    }
}
