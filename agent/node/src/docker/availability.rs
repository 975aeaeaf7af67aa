//! One node of the Swarm: whether it takes tasks, and which it has.

use serde_json::{Value, json};
use swarmer_api::swarm::{NodeTask, SwarmNode};
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::image_copy::original;
use swarmer_plan::spec::json::items;
use swarmer_plan::swarm::Availability;
use swarmer_plan::swarm::node_settings::NodeSettings;
use swarmer_runtime::http_client::{escape, escape_path};

use super::error::EngineError;
use super::local::LocalEngine;
use super::sequence::in_sequence;
use super::stacks::files::text;

impl LocalEngine {
    /// `name`: its id, or its host name if no other node has it.
    pub async fn swarm_node(&self, name: &str) -> Result<SwarmNode, EngineError> {
        let path = format!("/nodes/{}", escape_path(name));
        let node = self.get("node inspect", &path).await?;
        let filter = json!({ "node": [node["ID"]], "desired-state": ["running"] });
        let path = format!("/tasks?filters={}", escape(&filter.to_string()));
        let tasks = self.get("node ps", &path).await?;
        let services = self.get("service ls", "/services").await?;

        let task = |task: &Value| {
            let service = items(&services).find(|one| one["ID"] == task["ServiceID"])?;
            let image = original(&text(&task["Spec"]["ContainerSpec"]["Image"]));
            Some(NodeTask {
                service: text(&service["Spec"]["Name"]),
                image: ImageRef(&image).without_digest().to_owned(),
                state: text(&task["Status"]["State"]),
                global: service["Spec"]["Mode"]["Global"].is_object(),
            })
        };
        let mut tasks: Vec<NodeTask> = items(&tasks).filter_map(task).collect();
        tasks.sort_by(|one, other| one.service.cmp(&other.service));
        let description = &node["Description"];
        Ok(SwarmNode {
            availability: text(&node["Spec"]["Availability"]),
            state: text(&node["Status"]["State"]),
            engine: text(&description["Engine"]["EngineVersion"]),
            memory: description["Resources"]["MemoryBytes"]
                .as_u64()
                .unwrap_or(0),
            tasks,
        })
    }

    pub async fn set_availability(
        &self,
        name: &str,
        availability: Availability,
    ) -> Result<(), EngineError> {
        let path = format!("/nodes/{}", escape_path(name));
        in_sequence(|| async {
            let node = self.get("node inspect", &path).await?;
            let mut spec = node["Spec"].clone();
            spec["Availability"] = json!(availability.name());
            self.update_node(&node, &spec).await
        })
        .await
    }

    /// A label that the node already has keeps its value.
    pub(crate) async fn apply_settings(
        &self,
        id: &str,
        settings: &NodeSettings,
    ) -> Result<(), EngineError> {
        let node = self
            .get("node inspect", &format!("/nodes/{}", escape_path(id)))
            .await?;
        let (mut spec, mut labels) = (node["Spec"].clone(), json!(settings.labels));
        for (key, value) in spec["Labels"].as_object().into_iter().flatten() {
            labels[key] = value.clone();
        }
        spec["Labels"] = labels;
        if settings.is_drained {
            spec["Availability"] = json!(Availability::Drain.name());
        }
        self.update_node(&node, &spec).await
    }

    /// `node`: as the engine has it. If it has changed since, the update is refused.
    pub(super) async fn update_node(&self, node: &Value, spec: &Value) -> Result<(), EngineError> {
        let (id, version) = (text(&node["ID"]), &node["Version"]["Index"]);
        let path = format!("/nodes/{id}/update?version={version}");
        self.post("node update", &path, spec).await.map(drop)
    }
}
