//! The log of a Swarm's services, over all nodes. Only a manager's engine can read it.

use bollard::container::LogOutput;

use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::collections::BTreeMap;
use swarmer_api::swarm::{LogLine, MAX_LOG_LINES, MAX_PERIOD_LINES, ServiceLog};
use swarmer_plan::spec::mask::Secrets;
use swarmer_plan::spec::node::{NodeView, find_node};
use swarmer_plan::spec::task::{TaskState, TaskView};
use swarmer_runtime::task::clock;

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;
use super::services::{ClusterNodes, names};

/// Longer lines are truncated to this many bytes, so that no container can fill this agent's memory.
const MAX_LINE: usize = 2000;
/// The number of tasks whose logs are read at the same time.
const AT_ONCE: usize = 8;

/// Times are Unix seconds.
#[derive(Clone, Copy)]
pub struct LogQuery {
    pub lines: u64,
    pub since: u64,
    /// With an end, the first lines are wanted instead of the last.
    pub until: Option<u64>,
    /// Each line loses the secrets in its own task's specification.
    pub is_masked: bool,
}

impl LogQuery {
    fn last(lines: u64) -> Self {
        Self {
            lines,
            since: 0,
            until: None,
            is_masked: false,
        }
    }

    fn limit(self) -> usize {
        let most = self.until.map_or(MAX_LOG_LINES, |_| MAX_PERIOD_LINES);
        usize::try_from(self.lines.clamp(1, most)).unwrap_or(1)
    }

    fn add(self, log: &mut ServiceLog, more: Vec<LogLine>) {
        log.add(more, self.until.map_or(self.limit() as u64, |_| u64::MAX));
        log.lines.truncate(self.limit());
    }
}

impl LocalEngine {
    /// The last lines of all of a service's tasks, oldest first.
    pub async fn service_log(&self, name: &str, lines: u64) -> Result<ServiceLog, EngineError> {
        self.log_of(
            &[(name, name)].into(),
            LogQuery::last(lines),
            &ClusterNodes::new(),
        )
        .await
    }

    /// `services` has the services' names by their IDs, which label the lines, or by their names.
    pub async fn log_of(
        &self,
        services: &BTreeMap<&str, &str>,
        query: LogQuery,
        members: &ClusterNodes,
    ) -> Result<ServiceLog, EngineError> {
        let nodes = self.list_nodes(Filter::ALL).await?;
        let ids = Vec::from_iter(services.keys().copied());
        let tasks = self.tasks_of_listed(&ids);
        let names = names(&nodes);
        let mut log = ServiceLog::default();
        // What a dead node's engine wrote is not here, and it would be waited for.
        let (lost, tasks): (Vec<Value>, Vec<Value>) = tasks
            .await?
            .into_iter()
            .filter(|task| !is_on_removed_node(task, &nodes))
            .partition(|task| is_down(task, &nodes, members));
        for node in lost.iter().map(|task| TaskView::of(task).node_id()) {
            let node = names.get(node).copied().unwrap_or(node);
            log.unread
                .push(format!("node {node} is down, so its log lines are missing"));
        }
        // They have no log, and Docker would write an error in its place.
        let (unplaced, tasks): (Vec<Value>, Vec<Value>) = tasks
            .into_iter()
            .partition(|task| TaskView::of(task).node_id().is_empty());
        log.unread.extend(unplaced.iter().filter_map(why_unplaced));
        log.unread.sort();
        log.unread.dedup();
        let read = tasks.into_iter().map(|json| {
            let task = TaskView::of(&json);
            let id = task.id().to_owned();
            let slot = task.slot();
            let node = names.get(task.node_id()).copied().unwrap_or_default();
            let service = services.get(task.service_id()).copied();
            let secrets = query.is_masked.then(|| Secrets::of_task(&json));
            async move {
                let mut read = self.read_task_log(&id, node, query).await;
                if let (Some(secrets), Ok(lines)) = (secrets, &mut read) {
                    for line in lines {
                        line.text = secrets.mask_values(&line.text);
                    }
                }
                (node, slot, service.unwrap_or_default(), read)
            }
        });
        let mut read = stream::iter(read).buffer_unordered(AT_ONCE);
        while let Some((node, slot, service, read)) = read.next().await {
            match read {
                Ok(more) => {
                    let more = more.into_iter().map(|line| LogLine {
                        slot,
                        service: service.to_owned(),
                        ..line
                    });
                    query.add(&mut log, more.collect());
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
        self.read_task_log(id, node, LogQuery::last(lines)).await
    }

    /// Docker has no end for the log of a task, so the reading stops at the first later line.
    async fn read_task_log(
        &self,
        id: &str,
        node: &str,
        query: LogQuery,
    ) -> Result<Vec<LogLine>, EngineError> {
        let end = query
            .until
            .map(|until| clock::utc(until.min(u32::MAX.into()) * 1000).replace(' ', "T"));
        let tail = query
            .until
            .map_or_else(|| query.limit().to_string(), |_| "all".to_owned());
        let options = LogsOptionsBuilder::new()
            .stdout(true)
            .stderr(true)
            .timestamps(true)
            .since(i32::try_from(query.since).unwrap_or(i32::MAX))
            .tail(&tail)
            .build();
        let read = self.call("service logs", self.timeout, async |docker| {
            let mut log = docker.task_logs(id, Some(options));
            let mut lines = Vec::new();
            while let Some(output) = log.next().await {
                let Some(line) = line(id, node, &output?) else {
                    continue;
                };
                if lines.len() == query.limit() || end.as_ref().is_some_and(|end| line.time >= *end)
                {
                    break;
                }
                lines.push(line);
            }
            Ok(lines)
        });
        read.await
    }
}

/// Why a task that is wanted has never started.
fn why_unplaced(task: &Value) -> Option<String> {
    if TaskView::of(task).desired_state() != TaskState::Running {
        return None;
    }
    let status = task.get("Status")?;
    let why = status["Err"].as_str().or(status["Message"].as_str());
    Some(format!(
        "a task has no log, because no node has started it: {}",
        why.unwrap_or_default()
    ))
}

/// The logs of a node that has left the Swarm are gone with it.
fn is_on_removed_node(task: &Value, nodes: &[Value]) -> bool {
    let node = TaskView::of(task).node_id();
    !node.is_empty() && find_node(nodes, node).is_none()
}

/// The cluster knows of a dead node long before the Swarm does.
fn is_down(task: &Value, nodes: &[Value], members: &ClusterNodes) -> bool {
    let id = TaskView::of(task).node_id();
    members.get(id).is_some_and(|member| member.unreachable)
        || find_node(nodes, id).is_some_and(|node| NodeView(node).is_down())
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
        service: String::new(),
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
        let period = LogQuery {
            until: Some(9),
            ..LogQuery::last(2)
        };
        period.add(&mut log, vec![read("b", "2 second\n")]);
        assert_eq!(
            Vec::from_iter(log.lines.iter().map(|line| &line.text)),
            ["second", "third"]
        );
        let long = read("a", &format!("1 {}", "ü".repeat(MAX_LINE)));
        assert_eq!(long.text.len(), MAX_LINE);
    }
}
