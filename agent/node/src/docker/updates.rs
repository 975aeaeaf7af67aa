//! The events and queries with which a manager follows changes that stop tasks.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, UNIX_EPOCH};

use bollard::models::{EventMessage, EventMessageTypeEnum};
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use serde_json::json;
use swarmer_plan::spec::views::ClusterView;
use swarmer_runtime::task::clock;

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;

/// Events are requested from a little earlier, so that none is missed before the stream is first polled.
const OVERLAP: Duration = Duration::from_secs(1);

/// A Swarm object whose change may stop tasks, by its ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Updated {
    Service(String),
    /// The node was drained, or its labels have changed.
    Node(String),
}

fn updated(event: EventMessage) -> Option<Updated> {
    let actor = event.actor?;
    match event.typ? {
        EventMessageTypeEnum::SERVICE => actor.id.map(Updated::Service),
        EventMessageTypeEnum::NODE => actor.id.map(Updated::Node),
        _ => None,
    }
}

fn declared_down(event: EventMessage) -> Option<String> {
    let actor = event.actor?;
    let is_down = actor.attributes?.get("state.new")? == "down";
    if is_down { actor.id } else { None }
}

impl LocalEngine {
    /// Only managers get these events. The stream ends when the connection to the engine fails.
    pub async fn update_events(&self) -> Result<BoxStream<'static, Updated>, EngineError> {
        let filters = HashMap::from([("type", vec!["service", "node"]), ("event", vec!["update"])]);
        self.events_of(&filters, updated).await
    }

    /// Has one item for each change of a Swarm node, with the node's ID if Swarm has declared it down.
    pub(crate) async fn node_events(
        &self,
    ) -> Result<BoxStream<'static, Option<String>>, EngineError> {
        let filters = HashMap::from([("type", vec!["node"])]);
        self.events_of(&filters, |event| Some(declared_down(event)))
            .await
    }

    pub(super) async fn events_of<T: Send + 'static>(
        &self,
        filters: &HashMap<&str, Vec<&str>>,
        read: fn(EventMessage) -> Option<T>,
    ) -> Result<BoxStream<'static, T>, EngineError> {
        let now = clock::wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = now.saturating_sub(OVERLAP).as_secs().to_string();
        let options = EventsOptionsBuilder::new().since(&since).filters(filters);
        let events = self.client().await?.events(Some(options.build()));
        let events = events.take_while(|event| std::future::ready(event.is_ok()));
        let events = events.filter_map(move |event| std::future::ready(event.ok().and_then(read)));
        Ok(events.boxed())
    }

    /// Sets the Swarm's heartbeat period, if `change` returns a new one for the present one.
    pub(crate) async fn change_heartbeat(
        &self,
        change: impl FnOnce(Duration) -> Option<Duration>,
    ) -> Result<(), EngineError> {
        let mut swarm = self.get("swarm inspect", "/swarm").await?;
        let present = ClusterView(&swarm).heartbeat_period();
        let Some(period) = present.map(Duration::from_nanos).and_then(change) else {
            return Ok(());
        };
        ClusterView::set_heartbeat_period(&mut swarm, json!(period.as_nanos()));
        let path = format!("/swarm/update?version={}", ClusterView(&swarm).version());
        self.post("swarm update", &path, &swarm["Spec"]).await?;
        tracing::info!("set the Swarm's heartbeat period to {} s", period.as_secs());
        Ok(())
    }

    /// The IDs of the services whose update or rollback is in progress.
    pub async fn updating_services(&self) -> Result<BTreeSet<String>, EngineError> {
        let services = self.list_services(Filter::ALL).await?;
        Ok(services
            .iter()
            .filter(|service| service.is_updating())
            .map(|service| service.id().to_owned())
            .collect())
    }

    /// The IDs of the nodes that are connected to the Swarm's leader.
    pub async fn ready_nodes(&self) -> Result<BTreeSet<String>, EngineError> {
        let nodes = self.list_nodes(Filter::ALL).await?;
        Ok(nodes
            .iter()
            .filter(|node| node.is_ready())
            .map(|node| node.id().to_owned())
            .collect())
    }
}
