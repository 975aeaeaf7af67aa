//! The log of a Swarm's services, over all nodes. Only a manager's engine can read it.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use swarmer_api::swarm::{LogLine, MAX_LOG_LINES, MAX_PERIOD_LINES, ServiceLog};
use swarmer_plan::operations::logs::{Decoder, LONGEST_LINE, Line};
use swarmer_plan::operations::stream::Channel;
use swarmer_plan::spec::mask::Secrets;
use swarmer_plan::spec::node::find_node;
use swarmer_plan::spec::task::TaskState;
use swarmer_plan::spec::{Node, Task};
use swarmer_runtime::http_client::{Request, escape_path};

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;
use super::services::{ClusterNodes, names};

/// Longer lines are truncated to this many bytes, so that no container can fill this agent's memory.
const MAX_LINE: usize = 2000;
/// The number of tasks whose logs are read at the same time.
const AT_ONCE: usize = 8;
/// A tail can begin inside a long line of each stream, so this many more lines are read, and dropped.
const PARTIAL_LINES: usize = 2;
const ACT: &str = "service logs";

/// Times are Unix seconds.
#[derive(Clone, Copy)]
pub struct LogQuery<'s> {
    pub lines: u64,
    pub since: u64,
    /// With an end, the first lines are wanted instead of the last.
    pub until: Option<u64>,
    /// If set, each line loses these secrets, and those in its own task's specification.
    pub masked: Option<&'s Secrets>,
}

impl LogQuery<'_> {
    fn last(lines: u64) -> Self {
        Self {
            lines,
            since: 0,
            until: None,
            masked: None,
        }
    }

    fn limit(self) -> usize {
        let most = self.until.map_or(MAX_LOG_LINES, |_| MAX_PERIOD_LINES);
        usize::try_from(self.lines.clamp(1, most)).unwrap_or(1)
    }

    fn add(self, log: &mut ServiceLog, more: ServiceLog) {
        let kept = self.until.map_or(self.limit() as u64, |_| u64::MAX);
        log.add(more.lines, kept);
        log.lines.truncate(self.limit());
        log.unread.extend(more.unread);
    }

    fn path(self, task: &str, tail: Option<usize>) -> String {
        let tail = tail.map_or_else(|| "all".to_owned(), |count| count.to_string());
        let task = escape_path(task);
        let since = self.since;
        format!("/tasks/{task}/logs?stdout=1&stderr=1&timestamps=1&since={since}&tail={tail}")
    }
}

/// Collects the lines of one task.
struct TaskLog<'t> {
    task: &'t Task,
    query: LogQuery<'t>,
    own_secrets: Secrets,
    log: ServiceLog,
    decoder: Decoder,
    /// The time of the last line that the decoder has split. Its other pieces have the same time.
    split_line: Option<i128>,
    /// Docker has no end for the log of a task, so the reading stops at the first line after the period.
    is_complete: bool,
}

impl<'t> TaskLog<'t> {
    fn new(task: &'t Task, query: LogQuery<'t>) -> Self {
        Self {
            task,
            query,
            own_secrets: Secrets::of_task(task),
            log: ServiceLog::default(),
            decoder: Decoder::new(task.container().has_tty()),
            split_line: None,
            is_complete: false,
        }
    }

    fn add(&mut self, lines: Vec<Line>) {
        for line in lines {
            let seconds = line.time / 1_000_000_000;
            self.is_complete |= self.query.until.is_some_and(|end| seconds >= end.into());
            if self.is_complete {
                return;
            }
            if self.split_line == Some(line.time) && line.channel != Channel::Engine {
                continue;
            }
            if line.text.len() >= LONGEST_LINE {
                self.split_line = Some(line.time);
            }
            let text = self.text(&line);
            if line.channel == Channel::Engine {
                self.log.unread.push(text);
                continue;
            }
            self.log.lines.push(LogLine {
                time: line.timestamp,
                text,
                task: self.task.id().to_owned(),
                slot: self.task.slot(),
                stderr: line.channel == Channel::Stderr,
                ..LogLine::default()
            });
            self.is_complete = self.query.until.is_some() && self.is_full();
        }
    }

    fn is_full(&self) -> bool {
        self.log.lines.len() >= self.query.limit()
    }

    /// Masks before it truncates, because no later mask matches half of a secret.
    fn text(&self, line: &Line) -> String {
        let mut text = String::from_utf8_lossy(&line.text).into_owned();
        if self.query.masked.is_some() || text.len() > MAX_LINE {
            text = self.own_secrets.mask_values(&text);
        }
        if let Some(secrets) = self.query.masked {
            text = secrets.mask_values(&text);
        }
        text[..text.floor_char_boundary(MAX_LINE)]
            .trim_end()
            .to_owned()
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
        query: LogQuery<'_>,
        members: &ClusterNodes,
    ) -> Result<ServiceLog, EngineError> {
        let nodes = self.list_nodes(Filter::ALL).await?;
        let ids = Vec::from_iter(services.keys().copied());
        let tasks = self.tasks_of_listed(&ids);
        let names = names(&nodes);
        let mut log = ServiceLog::default();
        // What a dead node's engine wrote is not here, and it would be waited for.
        let (lost, tasks): (Vec<Task>, Vec<Task>) = tasks
            .await?
            .into_iter()
            .filter(|task| !is_on_removed_node(task, &nodes))
            .partition(|task| is_down(task, &nodes, members));
        for node in lost.iter().map(|task| task.node_id()) {
            let node = names.get(node).copied().unwrap_or(node);
            log.unread
                .push(format!("node {node} is down, so its log lines are missing"));
        }
        // They have no log, and Docker would write an error in its place.
        let (unplaced, tasks): (Vec<Task>, Vec<Task>) = tasks
            .into_iter()
            .partition(|task| task.node_id().is_empty());
        log.unread.extend(unplaced.iter().filter_map(why_unplaced));
        let read = tasks.into_iter().map(|json| {
            let task = &json;
            let node = names.get(task.node_id()).copied().unwrap_or_default();
            let service = services.get(task.service_id()).copied().unwrap_or_default();
            async move { (node, service, self.read_task_log(&json, query).await) }
        });
        let mut read = stream::iter(read).buffer_unordered(AT_ONCE);
        while let Some((node, service, mut more)) = read.next().await {
            for line in &mut more.lines {
                node.clone_into(&mut line.node);
                service.clone_into(&mut line.service);
            }
            for reason in &mut more.unread {
                *reason = format!("{node}: {reason}");
            }
            query.add(&mut log, more);
        }
        log.unread.sort();
        log.unread.dedup();
        Ok(log)
    }

    /// The last lines of the task with this ID, oldest first.
    pub async fn task_log(&self, id: &str, lines: u64) -> Result<ServiceLog, EngineError> {
        let path = format!("/tasks/{}", escape_path(id));
        let task = Task(self.get("task inspect", &path).await?);
        let query = LogQuery::last(lines);
        let mut log = ServiceLog::default();
        query.add(&mut log, self.read_task_log(&task, query).await);
        Ok(log)
    }

    /// An error keeps the lines that have arrived before it.
    async fn read_task_log(&self, task: &Task, query: LogQuery<'_>) -> ServiceLog {
        if task.container_id().is_empty() && !task.state().is_started() {
            return ServiceLog::default();
        }
        let wanted = query.limit() + PARTIAL_LINES;
        let mut tail = query.until.is_none().then_some(wanted);
        loop {
            let mut lines = TaskLog::new(task, query);
            let read = self.after_ping(ACT, self.timeout, |_| self.receive(&mut lines, tail));
            // Swarm may have deleted the task since it was listed.
            if let Err(error) = EngineError::optional(read.await) {
                lines.log.unread.push(error.to_string());
            }
            let has_earlier = tail.is_some_and(|tail| lines.decoder.messages() >= tail);
            if !has_earlier || lines.log.lines.len() >= wanted {
                return lines.log;
            }
            tail = tail.map(|tail| tail * 4);
        }
    }

    async fn receive(
        &self,
        lines: &mut TaskLog<'_>,
        tail: Option<usize>,
    ) -> Result<(), EngineError> {
        let path = lines.query.path(lines.task.id(), tail);
        let client = self.raw_client(self.timeout);
        let response = client.stream(Request::get(&path), false).await;
        let response =
            response.map_err(|cause| EngineError::of_client(ACT, &self.socket, cause))?;
        let broken = |cause: hyper::Error| EngineError::Broken {
            act: ACT,
            socket: self.socket.clone(),
            cause: Box::new(cause),
        };
        let (head, mut body) = response.into_parts();
        if !head.status.is_success() {
            let body = body.collect().await.map_err(broken)?.to_bytes();
            return Err(EngineError::of_response(ACT, head.status.as_u16(), &body));
        }
        while !lines.is_complete
            && let Some(frame) = body.frame().await
        {
            let bytes = frame.map_err(broken)?.into_data().unwrap_or_default();
            let complete = lines.decoder.push(&bytes);
            lines.add(complete);
        }
        let unfinished = lines.decoder.finish();
        lines.add(unfinished);
        Ok(())
    }
}

/// Why a task that is wanted has never started.
fn why_unplaced(task: &Task) -> Option<String> {
    if task.desired_state() != TaskState::Running {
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
fn is_on_removed_node(task: &Task, nodes: &[Node]) -> bool {
    let node = task.node_id();
    !node.is_empty() && find_node(nodes, node).is_none()
}

/// The cluster knows of a dead node long before the Swarm does.
fn is_down(task: &Task, nodes: &[Node], members: &ClusterNodes) -> bool {
    let id = task.node_id();
    members.get(id).is_some_and(|member| member.unreachable)
        || find_node(nodes, id).is_some_and(|node| node.is_down())
}

#[cfg(test)]
mod tests;
