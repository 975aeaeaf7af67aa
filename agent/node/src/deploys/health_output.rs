//! Fetches the output of a task's failed health check from the task's node.

use std::time::Duration;

use swarmer_cluster::peers::inventory;
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::{Task, health_output};
use swarmer_plan::stacks::masking::mask_texts;
use swarmer_plan::swarm::NODES;
use swarmer_runtime::http_client::escape_path;

use super::Deploys;

/// A verdict does not wait longer than this for a node that is unreachable.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Deploys {
    /// The lines of the output, masked and encrypted. `None` if no health check explains the task's failure.
    pub(crate) async fn sealed_health_output(&self, task: &str) -> Option<String> {
        let read = self.health_output(task);
        let output = tokio::time::timeout(TIMEOUT, read).await.ok()??;
        let lines = health_output::lines(&output);
        self.seal_value(&lines).filter(|_| !lines.is_empty())
    }

    async fn health_output(&self, task: &str) -> Option<String> {
        let path = format!("/tasks/{}", escape_path(task));
        let task = Task(self.engine.get("task inspect", &path).await.ok()?);
        let container = task.container_id();
        if container.is_empty() || !task.is_explained_by_health_check() {
            return None;
        }
        let state = self.store.state();
        let mut nodes = state.find(NODES).ok()??.nodes.into_iter();
        let (id, _) = nodes.find(|(_, entry)| entry.swarm == task.node_id())?;
        let member = state
            .member(id)
            .filter(|member| !member.status.is_unreachable())?;
        let mut output =
            inventory::health_output(&self.store, member, container.to_owned()).await?;
        // The node has masked the container's own secrets. The stack's definition knows further ones.
        let stack = task.container().label(STACK_LABEL);
        let (history, _) = self.history(stack).ok()?;
        if let Some(deploy) = history.deploys.last() {
            let stack = self.content(deploy).await.ok()?.stack;
            output = health_output::without_secret_files(&output, &stack);
            mask_texts(&stack, [&mut output]);
        }
        Some(output)
    }
}
