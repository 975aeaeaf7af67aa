//! This node's volumes and running containers. The engine lists each of them once, because the cost of a listing
//! grows with the number of containers.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::labels::SERVICE_NAME_LABEL;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::http_client::{Request, escape};
use swarmer_runtime::task::clock;

use super::error::EngineError;
use super::lists::{RUNNING_CONTAINERS, parse_list};
use super::local::LocalEngine;
use super::real_mounts::{RealMounts, classify};
use super::volumes::{LocalVolume, local};

pub struct Inventory {
    /// A manager without a quorum may list its containers, but not its volumes.
    volumes: Result<Value, EngineError>,
    containers: Arc<Value>,
}

impl LocalEngine {
    /// The containers are listed last, so that a new volume does not seem to be unused.
    pub async fn inventory(&self) -> Result<Inventory, EngineError> {
        let volumes = self.get("volume ls", "/volumes").await;
        let act = "container ls";
        let body = self.send(act, Request::get(RUNNING_CONTAINERS)).await?;
        let containers = self
            .polled
            .containers
            .parse(body, |body| Ok(parse_list::<Value>(act, body)?.into()))?;
        Ok(Inventory {
            volumes,
            containers,
        })
    }

    /// The IDs of the containers that were sent a signal. The engine remembers only its latest 256 events.
    pub async fn signalled_containers(&self) -> Result<BTreeSet<String>, EngineError> {
        let filters = escape(r#"{"type":["container"],"event":["kill"]}"#);
        let until = clock::unix_millis().as_secs();
        let path = format!("/events?since=1&until={until}&filters={filters}");
        let body = self.send("events", Request::get(&path)).await?;
        let events = serde_json::Deserializer::from_slice(&body).into_iter::<Value>();
        let events = events.map_while(Result::ok);
        Ok(events
            .map(|event| string(&event["Actor"]["ID"]).to_owned())
            .collect())
    }
}

impl Inventory {
    /// The names of the Swarm services that have a running task on this node.
    pub fn services(&self) -> BTreeSet<String> {
        self.tasks().map(|(_, name)| name.to_owned()).collect()
    }

    /// The container ID and the service's name of each running task.
    pub fn tasks(&self) -> impl Iterator<Item = (&str, &str)> {
        let containers = items(&self.containers).map(ListedContainerView);
        containers.filter_map(|container| {
            Some((container.id(), container.find_label(SERVICE_NAME_LABEL)?))
        })
    }

    /// The named volumes on this machine's disk, and the mounts of tasks that are in no such volume.
    pub fn into_volumes(self) -> Result<(Vec<LocalVolume>, RealMounts), EngineError> {
        let act = "volume ls";
        let answer = serde_json::from_value(self.volumes?).map(Value::Object);
        let listed = &answer.map_err(|cause| EngineError::Unparsable { act, cause })?["Volumes"];
        let running = &self.containers;
        Ok((local(listed, running), classify(listed, running)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unreadable_list_of_volumes_is_an_error_but_the_services_are_known() {
        let inventory = Inventory {
            volumes: Ok(Value::Null),
            containers: json!([{ "Labels": { SERVICE_NAME_LABEL: "db" } }, { "Labels": null }])
                .into(),
        };
        assert_eq!(Vec::from_iter(inventory.services()), ["db"]);
        assert!(inventory.into_volumes().is_err());
    }
}
