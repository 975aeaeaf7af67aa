//! Sets the Swarm's heartbeat period, and records an event when Swarm declares a node down.
//!
//! Every manager's agent sets the period. A node that was only paused is down for less than a second, so only Docker's
//! events show that.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::{NewEvent, NodeId, Requester, Subject, Topic};
use swarmer_plan::swarm::NODES;
use swarmer_plan::swarm::heartbeat::new_period;
use swarmer_runtime::task::{Chain, Looper, Next, Round, RoundResult, Shutdown};

use super::WorkError;
use crate::docker::{Filter, LocalEngine};

const TICK: Duration = Duration::from_mins(1);
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct HeartbeatLoop {
    node: NodeId,
    store: Arc<Store>,
    engine: Arc<LocalEngine>,
    members: Watch,
    events: Option<BoxStream<'static, Option<String>>>,
    /// The ID of the Swarm node that has just been declared down.
    down: Option<String>,
}

impl HeartbeatLoop {
    pub(crate) async fn run(
        node: NodeId,
        store: Arc<Store>,
        engine: Arc<LocalEngine>,
        shutdown: Shutdown,
    ) {
        let work = Self {
            node,
            members: store.watch(vec![Topic::Members]),
            store,
            engine,
            events: None,
            down: None,
        };
        let looper = Looper::new("Swarm heartbeat", TICK, &shutdown);
        looper.run_cancellable(work).await;
    }

    async fn review(&mut self) -> Result<(), WorkError> {
        if self.events.is_none() {
            self.events = Some(self.engine.node_events().await?);
        }
        if let Some(down) = self.down.take()
            && let Some(event) = down_event(&self.store, &self.engine, self.node, &down).await
        {
            self.store.add_event(Requester::Agent, event).await;
        }
        let members = self.store.state().members().count();
        let nodes = match members {
            1 => self.engine.list_nodes(Filter::ALL).await?.len(),
            _ => members,
        };
        let change = self
            .engine
            .change_heartbeat(|period| new_period(period, nodes));
        Ok(change.await?)
    }
}

/// All managers get Docker's event, so only the Swarm's leader returns one.
async fn down_event(
    store: &Store,
    engine: &LocalEngine,
    own: NodeId,
    down: &str,
) -> Option<NewEvent> {
    let nodes = store.state().get(NODES).ok()?.nodes;
    let name = &nodes.values().find(|node| node.swarm == down)?.name;
    let leads = engine.leads_swarm(&nodes.get(&own)?.swarm).await;
    leads.then(|| NewEvent {
        subject: Subject::Node(name.clone()),
        what: format!("Swarm declared {name} down, and replaces its tasks"),
        seen: "its Docker Engine missed three heartbeats: the host was paused, overloaded, cut off or stopped".to_owned(),
        cause: store.state().events().absence(name),
    })
}

impl Round for HeartbeatLoop {
    async fn wake(&mut self) {
        let Some(events) = &mut self.events else {
            return std::future::pending().await;
        };
        tokio::select! {
            () = self.members.changed() => {}
            event = events.next() => match event {
                Some(down) => self.down = down,
                None => {
                    self.events = None;
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    async fn round(&mut self) -> RoundResult {
        // An engine that does not answer, and a Swarm without a leader, are reported elsewhere.
        if let Err(error) = self.review().await {
            tracing::debug!("cannot review the Swarm's heartbeat: {}", Chain(&error));
            return Ok(Next::After(RETRY));
        }
        Ok(Next::OnTick)
    }
}
