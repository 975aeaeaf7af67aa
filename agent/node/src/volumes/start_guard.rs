//! Holds the start of a task's container until its predecessor has ended (safety.md, V7 to V9).
//!
//! Docker runs the guard in a process of its own, through the runtime wrapper. Docker serves no API during its own
//! start, and may wait for this container first, so the guard must not depend on that API.

mod bundles;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use bundles::Bundles;
use futures_util::future::join_all;
use rustix::process::Signal;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarmer_cluster::store::Store;
use swarmer_core::model::{NodeId, Requester};
use swarmer_plan::volumes::start_guard::{
    DEADLINE, GuardAction, StartRequest, StartVerdict, TaskContainer, Termination, may_run_again,
    verdict,
};
use swarmer_runtime::http_client::{AgentClient, Request, Target};
use tokio::time::timeout;

use crate::docker::{EngineError, Filter, LocalEngine};

/// How often the guard looks at the predecessor's process.
const POLL: Duration = Duration::from_millis(100);
/// How often the guard asks whether Swarm still wants the waiting task.
const RECHECK: Duration = Duration::from_secs(2);
/// The deadline of each call to the engine or the agent.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Start,
    /// The start fails, and Swarm creates another task if it still needs one.
    Cancel,
    /// This run has reached its deadline, but the predecessor is still within its grace period.
    RunAgain,
}

pub struct StartGuard {
    bundles: Bundles,
    engine: LocalEngine,
    agent: AgentClient,
}

impl StartGuard {
    pub fn new(bundles: Bundles, docker_socket: &Path, agent_socket: &Path) -> Self {
        let agent = AgentClient::new(Target::Socket(agent_socket.to_owned()));
        Self {
            bundles,
            engine: LocalEngine::new(docker_socket),
            agent: agent.with_timeout(CALL_TIMEOUT),
        }
    }

    /// Decides about the container with this ID, in the guard's `run` for it, which counts from 1. `on_conflict` is
    /// called if another container of the service writes to its data.
    pub async fn decide(
        &self,
        id: &str,
        run: u32,
        on_conflict: impl FnOnce(),
    ) -> io::Result<Admission> {
        let Some(own) = self
            .bundles
            .starting_task(id)
            .filter(|own| !own.data.is_empty())
        else {
            return Ok(Admission::Start);
        };
        let mut longest_limit = Duration::ZERO;
        let decision = async {
            if self.bundles.admit(&own, &own.data).await? {
                return Ok(Admission::Start);
            }
            on_conflict();
            self.hold(&own, run > 1, &mut longest_limit).await
        };
        match timeout(DEADLINE, decision).await {
            Ok(admission) => admission,
            Err(_) if may_run_again(run, longest_limit) => Ok(Admission::RunAgain),
            Err(_) => Ok(Admission::Cancel),
        }
    }

    /// Raises `longest_limit` to the time that the predecessors may need to stop.
    async fn hold(
        &self,
        own: &TaskContainer,
        mut is_reported: bool,
        longest_limit: &mut Duration,
    ) -> io::Result<Admission> {
        // The mounts that are not known to be shared on purpose.
        let mut mounts = own.data.clone();
        loop {
            let writers = self.bundles.writers(own, &mounts);
            let judged = mounts.iter().map(|mount| self.judge(own, mount, &writers));
            let mut is_blocked = false;
            let mut predecessors = Vec::new();
            for (mount, others, verdict) in join_all(judged).await {
                if verdict == StartVerdict::Cancel {
                    return Ok(Admission::Cancel);
                }
                if !own.may_join(&others, verdict) {
                    is_blocked = true;
                } else if !others.is_empty() {
                    mounts.remove(&mount);
                }
                if let StartVerdict::Wait(limit) = verdict {
                    predecessors.extend(others.into_iter().map(|other| (other, limit)));
                }
            }
            if !is_blocked && self.bundles.admit(own, &mounts).await? {
                return Ok(Admission::Start);
            }
            // An engine that does not answer has ended, or its own start waits for this container.
            if self.engine.ping().await.is_err() {
                return Ok(Admission::Cancel);
            }
            if is_blocked && !is_reported {
                is_reported = true;
                self.report(own, GuardAction::Waiting).await;
            }
            for (predecessor, limit) in predecessors {
                *longest_limit = limit.max(*longest_limit);
                self.end_if_due(predecessor, limit).await;
            }
            let _ = timeout(RECHECK, self.until_free(own, &mounts)).await;
        }
    }

    /// Returns the `mount` with those of the `writers` that use it, and Swarm's verdict about them.
    async fn judge<'w>(
        &self,
        own: &TaskContainer,
        mount: &Path,
        writers: &'w [TaskContainer],
    ) -> (PathBuf, Vec<&'w TaskContainer>, StartVerdict) {
        let others = writers.iter().filter(|writer| writer.data.contains(mount));
        let others: Vec<&TaskContainer> = others.collect();
        let tasks = others.iter().map(|other| other.task.clone()).collect();
        let verdict = self.verdict(own.task.clone(), tasks).await;
        (mount.to_owned(), others, verdict)
    }

    async fn until_free(&self, own: &TaskContainer, mounts: &BTreeSet<PathBuf>) {
        while !self.bundles.writers(own, mounts).is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }

    async fn end_if_due(&self, predecessor: &TaskContainer, limit: Duration) {
        match predecessor.termination(self.bundles.waited_for(predecessor), limit) {
            None => {}
            Some(Termination::Stop(grace)) => {
                self.bundles.restart_wait(predecessor);
                // Docker responds when the container has ended, and continues if the caller hangs up before.
                let stop = self.engine.stop_container(&predecessor.id, grace.as_secs());
                let report = self.report(predecessor, GuardAction::Stopped);
                let _ = tokio::join!(timeout(CALL_TIMEOUT, stop), report);
            }
            Some(Termination::Terminate) => {
                self.bundles.signal(predecessor, Signal::TERM);
            }
            Some(Termination::Kill) => {
                let is_killed = self.bundles.signal(predecessor, Signal::KILL);
                if is_killed {
                    self.report(predecessor, GuardAction::Killed).await;
                }
            }
        }
    }

    /// Asks the local engine, which answers if it is a Swarm manager, and otherwise the agent.
    async fn verdict(&self, task: String, others: Vec<String>) -> StartVerdict {
        if let Ok(Ok(verdict)) = timeout(CALL_TIMEOUT, check(&self.engine, &task, &others)).await {
            return verdict;
        }
        let answer = self.ask_agent(&StartRequest::Check { task, others }).await;
        answer.unwrap_or(StartVerdict::Unknown)
    }

    /// The event is lost if the agent is down.
    async fn report(&self, container: &TaskContainer, action: GuardAction) {
        let service = container.service.clone();
        let request = StartRequest::Report { service, action };
        self.ask_agent::<()>(&request).await;
    }

    async fn ask_agent<T: DeserializeOwned>(&self, request: &StartRequest) -> Option<T> {
        let request = Request::json("PUT", "/v1/swarmer/engine/task-starting", &json!(request));
        let answer = self.agent.send(request).await.ok()?;
        if !answer.is_success() {
            return None;
        }
        answer.json().ok()
    }
}

async fn check(
    engine: &LocalEngine,
    task: &str,
    others: &[String],
) -> Result<StartVerdict, EngineError> {
    let ids: Vec<&str> = others.iter().map(String::as_str).chain([task]).collect();
    let tasks = engine.list_tasks(Filter::ids(&ids)).await?;
    Ok(verdict(task, others, &tasks))
}

/// Answers the request of a guard on `node`. `engine` must be a Swarm manager.
pub(super) async fn answer(
    store: &Store,
    engine: &LocalEngine,
    node: NodeId,
    request: &StartRequest,
) -> Result<Value, EngineError> {
    match request {
        StartRequest::Check { task, others } => Ok(json!(check(engine, task, others).await?)),
        StartRequest::Report { service, action } => {
            let event = action.event(service, &store.state().name_of(node));
            store.add_event(Requester::Agent, event).await;
            Ok(Value::Null)
        }
    }
}
