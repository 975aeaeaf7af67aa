//! One node of the Swarm: whether it takes tasks, and which it has.

use serde_json::{Value, json};
use swarmer_api::swarm::{NodeTask, SwarmNode};
use swarmer_plan::spec::grace::is_stopped_by_swarm;
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::image_copy::original;
use swarmer_plan::spec::node::NodeView;
use swarmer_plan::spec::task::{TaskState, TaskView};
use swarmer_plan::swarm::Availability;
use swarmer_plan::swarm::node_settings::NodeSettings;
use swarmer_runtime::http_client::escape_path;

use super::edit::Edit;
use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;
use super::stacks::files::text;

impl LocalEngine {
    /// `name`: its id, or its host name if no other node has it.
    pub async fn swarm_node(&self, name: &str) -> Result<SwarmNode, EngineError> {
        let path = format!("/nodes/{}", escape_path(name));
        let node = self.get("node inspect", &path).await?;
        let filter = Filter::nodes(&[&text(&node["ID"])]);
        let mut tasks = self.list_tasks(filter).await?;
        let has_slow_stop = !NodeView(&node).is_down()
            && tasks.iter().map(TaskView::of).any(|task| {
                task.state().is_started()
                    && is_stopped_by_swarm(task.json, NodeView(&node).is_drained())
            });
        tasks.retain(|task| TaskView::of(task).desired_state() == TaskState::Running);
        let services = self.list_services(Filter::ALL).await?;

        let task = |task: &Value| {
            let service = services
                .iter()
                .find(|service| service["ID"] == task["ServiceID"])?;
            let image = original(&text(&task["Spec"]["ContainerSpec"]["Image"]));
            Some(NodeTask {
                service: text(&service["Spec"]["Name"]),
                image: ImageRef(&image).without_digest().to_owned(),
                state: text(&task["Status"]["State"]),
                global: service["Spec"]["Mode"]["Global"].is_object(),
            })
        };
        let mut tasks: Vec<NodeTask> = tasks.iter().filter_map(task).collect();
        tasks.sort_by(|left, other| left.service.cmp(&other.service));
        let description = &node["Description"];
        Ok(SwarmNode {
            availability: text(&node["Spec"]["Availability"]),
            state: text(&node["Status"]["State"]),
            engine: text(&description["Engine"]["EngineVersion"]),
            memory: description["Resources"]["MemoryBytes"]
                .as_u64()
                .unwrap_or(0),
            tasks,
            has_slow_stop,
        })
    }

    pub async fn set_availability(
        &self,
        name: &str,
        availability: Availability,
    ) -> Result<(), EngineError> {
        self.set_node_field(name, "Availability", availability.name())
            .await
    }

    pub(super) async fn set_node_field(
        &self,
        id: &str,
        key: &str,
        value: &str,
    ) -> Result<(), EngineError> {
        let edited = self.edit_node(id, |_, spec| {
            spec[key] = json!(value);
            Ok(Edit::Write)
        });
        edited.await.map(drop)
    }

    /// Returns `false` and changes nothing if the node's availability is not `from`.
    pub(super) async fn change_availability(
        &self,
        id: &str,
        from: Availability,
        to: Availability,
    ) -> Result<bool, EngineError> {
        self.edit_node(id, |node, spec| {
            if !NodeView(node).has_availability(from) {
                return Ok(Edit::Skip);
            }
            spec["Availability"] = json!(to.name());
            Ok(Edit::Write)
        })
        .await
    }

    /// Makes Swarm enforce constraints on a paused node, by activating it for a moment. The enforcer judges the node
    /// as it was at that update. Only `plan::swarm::pausing` ends the pause, once the old containers are gone (S5).
    pub(crate) async fn enforce_constraints(&self, id: &str) -> Result<(), EngineError> {
        use Availability::{Active, Pause};
        let activated = self.change_availability(id, Pause, Active).await;
        // An update that has failed may have been written all the same.
        if !matches!(activated, Ok(false)) {
            self.change_availability(id, Active, Pause).await?;
        }
        activated.map(drop)
    }

    /// Drains a node and removes all its labels.
    pub async fn drain_and_unlabel(&self, id: &str) -> Result<(), EngineError> {
        let edited = self.edit_node(id, |_, spec| {
            spec["Availability"] = json!(Availability::Drain.name());
            spec["Labels"] = json!({});
            Ok(Edit::Write)
        });
        edited.await.map(drop)
    }

    /// A label that the node already has keeps its value.
    pub(crate) async fn apply_settings(
        &self,
        id: &str,
        settings: &NodeSettings,
    ) -> Result<(), EngineError> {
        let edited = self.edit_node(id, |_, spec| {
            let mut labels = json!(settings.labels);
            for (key, value) in spec["Labels"].as_object().into_iter().flatten() {
                labels[key] = value.clone();
            }
            spec["Labels"] = labels;
            if settings.is_drained {
                spec["Availability"] = json!(Availability::Drain.name());
            }
            Ok(Edit::Write)
        });
        edited.await.map(drop)
    }
}
