//! Holds the start of a task's container until its predecessor has ended (safety.md, V7).
//!
//! Docker runs the guard in a process of its own, through the runtime wrapper. The agent only forwards its requests
//! to a server, so a slow agent or a restart of the agent does not release the container.

use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarmer_cluster::store::Store;
use swarmer_core::model::{NodeId, Requester};
use swarmer_plan::volumes::start_guard::{
    GuardAction, StartRequest, StartVerdict, TaskContainer, verdict,
};
use swarmer_runtime::http_client::{AgentClient, Request, Target};
use swarmer_runtime::task::clock;

use crate::docker::{EngineError, Filter, LocalEngine};

const POLL: Duration = Duration::from_millis(250);
const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Swarm may have replaced a task whose start has taken longer than this.
const DELAYED: Duration = Duration::from_secs(2);

pub struct StartGuard {
    engine: LocalEngine,
    agent: AgentClient,
}

impl StartGuard {
    #[must_use]
    pub fn new(docker_socket: &Path, agent_socket: &Path) -> Self {
        let agent = AgentClient::new(Target::Socket(agent_socket.to_owned()));
        Self {
            engine: LocalEngine::new(docker_socket),
            agent: agent.with_timeout(AGENT_TIMEOUT),
        }
    }

    /// Returns true when the container with this ID may start, and false if it must not start at all.
    pub async fn admits(&self, id: &str) -> bool {
        let listed = without_timeout(|| {
            self.engine
                .get_all("container ls", "/containers/json?all=true")
        });
        let listed = listed.await.unwrap_or_default();
        let Some(own) = TaskContainer::find(&listed, id) else {
            return true;
        };
        // An engine that shuts down closes its socket before it has stopped the predecessor.
        let admitted = self.hold(own, &own.possible_writers(&listed)).await;
        admitted.unwrap_or(false)
    }

    async fn hold(
        &self,
        own: TaskContainer<'_>,
        candidates: &[TaskContainer<'_>],
    ) -> Result<bool, EngineError> {
        let began = clock::now();
        loop {
            let writers = self.writers(own, candidates).await?;
            if writers.is_empty() && began.elapsed() < DELAYED {
                return Ok(true);
            }
            match self.verdict(own, &writers).await {
                StartVerdict::Start => return Ok(true),
                StartVerdict::Cancel => return Ok(false),
                StartVerdict::Wait(limit) => {
                    let report = self.report(own, GuardAction::Waiting);
                    tokio::join!(report, self.wait(own, &writers, limit)).1?;
                }
                StartVerdict::Unknown if began.elapsed() >= own.wait_without_verdict(&writers) => {
                    return Ok(true);
                }
                StartVerdict::Unknown => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// Returns when the `writers` have ended. Those that outlast the `limit` are killed.
    async fn wait(
        &self,
        own: TaskContainer<'_>,
        writers: &[TaskContainer<'_>],
        limit: Duration,
    ) -> Result<(), EngineError> {
        let began = clock::now();
        while let Some(writer) = self.writers(own, writers).await?.first() {
            if began.elapsed() >= limit
                && matches!(self.engine.kill_container(writer.id()).await, Ok(true))
            {
                self.report(own, GuardAction::Killed).await;
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    async fn writers<'l>(
        &self,
        own: TaskContainer<'_>,
        candidates: &[TaskContainer<'l>],
    ) -> Result<Vec<TaskContainer<'l>>, EngineError> {
        let mut writers = Vec::new();
        for candidate in candidates {
            let inspected = without_timeout(|| self.engine.inspect_container(candidate.id()));
            if own.conflicts_with(&inspected.await?) {
                writers.push(*candidate);
            }
        }
        Ok(writers)
    }

    /// Asks the local engine, which answers if it is a Swarm manager, and otherwise the agent.
    async fn verdict(&self, own: TaskContainer<'_>, writers: &[TaskContainer<'_>]) -> StartVerdict {
        let task = own.task().to_owned();
        let others: Vec<String> = writers
            .iter()
            .map(|writer| writer.task().to_owned())
            .collect();
        if let Ok(verdict) = check(&self.engine, &task, &others).await {
            return verdict;
        }
        let answer = self.ask_agent(&StartRequest::Check { task, others }).await;
        answer.unwrap_or(StartVerdict::Unknown)
    }

    /// The event is lost if the agent is down.
    async fn report(&self, own: TaskContainer<'_>, action: GuardAction) {
        let service = own.service().to_owned();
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

/// Repeats a call that times out. The engine may be slow, and it inspects a container only after its start.
async fn without_timeout<T, F>(call: impl Fn() -> F) -> Result<T, EngineError>
where
    F: Future<Output = Result<T, EngineError>>,
{
    loop {
        match call().await {
            Err(EngineError::Timeout { .. }) => {}
            result => return result,
        }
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
