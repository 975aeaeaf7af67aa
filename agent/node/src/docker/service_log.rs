//! The log of a Swarm's service, over all nodes. Only a manager's engine can read it.

use std::collections::HashMap;

use bollard::container::LogOutput;
use bollard::models::{Node, NodeState, Task, TaskState};
use bollard::query_parameters::{ListTasksOptionsBuilder, LogsOptionsBuilder};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use swarmer_api::swarm::{LogLine, MAX_LOG_LINES, ServiceLog};

use super::error::EngineError;
use super::local::LocalEngine;
use super::services::names;

/// Longer lines are truncated to this many bytes, so that no container can fill this agent's memory.
const MAX_LINE: usize = 2000;
/// The number of tasks whose logs are read at the same time.
const AT_ONCE: usize = 8;

impl LocalEngine {
    /// The last lines of all of a service's tasks, oldest first. `since` is in Unix seconds.
    pub async fn service_log(
        &self,
        name: &str,
        lines: u64,
        since: u64,
    ) -> Result<ServiceLog, EngineError> {
        let lines = lines.clamp(1, MAX_LOG_LINES);
        let nodes = self.nodes().await?;
        let filters = HashMap::from([("service", vec![name])]);
        let options = ListTasksOptionsBuilder::new().filters(&filters).build();
        let tasks = self.call("service ps", self.timeout, async |docker| {
            docker.list_tasks(Some(options)).await
        });
        let names = names(&nodes);
        let mut log = ServiceLog::default();
        // What a dead node's engine wrote is not here, and it would be waited for.
        let (lost, tasks): (Vec<Task>, Vec<Task>) = tasks
            .await?
            .into_iter()
            .partition(|task| is_down(task, &nodes));
        for node in lost.iter().filter_map(|task| task.node_id.as_deref()) {
            let node = names.get(node).copied().unwrap_or(node);
            log.unread
                .push(format!("node {node} is down, so its log lines are missing"));
        }
        // They have no log, and Docker would write an error in its place.
        let (unplaced, tasks): (Vec<Task>, Vec<Task>) =
            tasks.into_iter().partition(|task| task.node_id.is_none());
        log.unread.extend(unplaced.iter().filter_map(why_unplaced));
        log.unread.sort();
        log.unread.dedup();
        let read = tasks.into_iter().map(|task| {
            let node = task.node_id.as_deref().and_then(|id| names.get(id));
            let node = node.copied().unwrap_or_default();
            let id = task.id.unwrap_or_default();
            let slot = task.slot.and_then(|slot| u64::try_from(slot).ok());
            async move {
                let read = self.task_log_since(&id, node, lines, since).await;
                (node, slot.unwrap_or(0), read)
            }
        });
        let mut read = stream::iter(read).buffer_unordered(AT_ONCE);
        while let Some((node, slot, read)) = read.next().await {
            match read {
                Ok(more) => {
                    let more = more.into_iter().map(|line| LogLine { slot, ..line });
                    log.add(more.collect(), lines);
                }
                // A task that never ran has none.
                Err(EngineError::Api { .. }) => {}
                Err(error) => log.unread.push(format!("{node}: {error}")),
            }
        }
        Ok(log)
    }

    /// The last lines of the task with this ID. `node` only labels the lines.
    pub async fn task_log(
        &self,
        id: &str,
        node: &str,
        lines: u64,
    ) -> Result<Vec<LogLine>, EngineError> {
        self.task_log_since(id, node, lines, 0).await
    }

    async fn task_log_since(
        &self,
        id: &str,
        node: &str,
        lines: u64,
        since: u64,
    ) -> Result<Vec<LogLine>, EngineError> {
        let options = LogsOptionsBuilder::new()
            .stdout(true)
            .stderr(true)
            .timestamps(true)
            .since(i32::try_from(since).unwrap_or(i32::MAX))
            .tail(&lines.to_string())
            .build();
        let read = self.call("service logs", self.timeout, async |docker| {
            let log = docker.task_logs(id, Some(options));
            let lines = log.try_filter_map(async |output| Ok(line(id, node, &output)));
            lines.try_collect().await
        });
        read.await
    }
}

/// Why a task that is wanted has never started.
fn why_unplaced(task: &Task) -> Option<String> {
    if task.desired_state != Some(TaskState::RUNNING) {
        return None;
    }
    let status = task.status.as_ref()?;
    let why = status.err.clone().or_else(|| status.message.clone());
    Some(format!(
        "a task has no log, because no node has started it: {}",
        why.unwrap_or_default()
    ))
}

fn is_down(task: &Task, nodes: &[Node]) -> bool {
    let mut nodes = nodes.iter().filter(|node| node.id == task.node_id);
    let state = |node: &Node| node.status.as_ref().and_then(|status| status.state);
    nodes.any(|node| state(node) == Some(NodeState::DOWN))
}

/// Docker's timestamp ends at the first space.
fn line(task: &str, node: &str, output: &LogOutput) -> Option<LogLine> {
    let text = output.to_string();
    let (time, text) = text.split_once(' ')?;
    let text = text.trim_end();
    Some(LogLine {
        time: time.to_owned(),
        node: node.to_owned(),
        text: text[..text.floor_char_boundary(MAX_LINE)].to_owned(),
        task: task.to_owned(),
        slot: 0,
        stderr: matches!(output, LogOutput::StdErr { .. }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_of_all_tasks_stay_and_long_ones_are_cut() {
        let read = |node: &str, text: &str| {
            let message = text.to_owned().into();
            line("t", node, &LogOutput::StdOut { message }).unwrap()
        };
        let mut log = ServiceLog::default();
        log.add(vec![read("a", "1 first\n"), read("a", "4 fourth\n")], 2);
        log.add(vec![read("b", "3 third\n"), read("b", "2 second\n")], 2);
        let texts: Vec<&str> = log.lines.iter().map(|line| &*line.text).collect();
        assert_eq!(texts, ["third", "fourth"]);
        let long = read("a", &format!("1 {}", "ü".repeat(MAX_LINE)));
        assert_eq!(long.text.len(), MAX_LINE);
    }
}
