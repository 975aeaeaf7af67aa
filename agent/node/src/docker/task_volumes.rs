//! The volumes that this node's tasks really mount, and the container events that concern them.

use std::collections::HashMap;

use bollard::models::EventMessage;
use futures_util::stream::BoxStream;
use swarmer_plan::spec::labels::SERVICE_NAME_LABEL;
use swarmer_plan::spec::pins::is_name;
use swarmer_plan::spec::views::{ContainerView, MountPointView, VolumeView};

use super::error::EngineError;
use super::local::LocalEngine;
use super::placeholders::LABEL;
use super::volumes::is_anonymous;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeEvent {
    /// The container with this ID, which belongs to a Swarm task, has started.
    TaskStarted(String),
    PlaceholderRemoved,
}

fn volume_event(event: EventMessage) -> Option<VolumeEvent> {
    let actor = event.actor?;
    let labels = actor.attributes?;
    match event.action?.as_str() {
        "start" if labels.contains_key(SERVICE_NAME_LABEL) => {
            actor.id.map(VolumeEvent::TaskStarted)
        }
        "destroy" if labels.contains_key(LABEL) => Some(VolumeEvent::PlaceholderRemoved),
        _ => None,
    }
}

impl LocalEngine {
    /// The stream ends when the connection to the engine fails.
    pub async fn volume_events(&self) -> Result<BoxStream<'static, VolumeEvent>, EngineError> {
        let filters = HashMap::from([
            ("type", vec!["container"]),
            ("event", vec!["start", "destroy"]),
        ]);
        self.events_of(&filters, volume_event).await
    }

    /// Kills the container. Returns false if it was not running.
    pub async fn kill_container(&self, id: &str) -> Result<bool, EngineError> {
        let kill = self.call("kill", self.timeout, async |docker| {
            docker.kill_container(id, None).await
        });
        match kill.await {
            Err(EngineError::Api {
                status: 404 | 409, ..
            }) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// The service of a task's container, and the named volumes that the container really mounts.
    pub async fn task_volumes(&self, id: &str) -> Result<Vec<(String, String)>, EngineError> {
        let container = self.inspect_container(id).await?;
        let Some(service) = ContainerView(&container).find_label(SERVICE_NAME_LABEL) else {
            return Ok(Vec::new());
        };
        let mounts = ContainerView(&container).mounts();
        let names = mounts.filter_map(MountPointView::name);
        let names = names.filter(|name| is_name(name) && !is_anonymous(name));
        Ok(names
            .map(|name| (service.to_owned(), name.to_owned()))
            .collect())
    }

    /// Whether the volume has a driver or options.
    pub async fn has_options(&self, volume: &str) -> Result<bool, EngineError> {
        let found = self.inspect_volume(volume).await?;
        Ok(found.is_some_and(|found| !VolumeView(&found).is_plain()))
    }
}
