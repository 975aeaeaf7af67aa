//! The Swarm's services with their health, and their tasks.
//!
//! This module reads Docker's raw JSON. Bollard's types omit a service's health check, so they cannot tell
//! all versions of a service apart.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use swarmer_api::swarm::{PublishedPort, ServiceOverview, TaskOverview, Usage};
use swarmer_core::model::{ClusterStatus, UnixMillis};
use swarmer_core::state::State;
use swarmer_plan::deploys::finished::{failure_code, is_finished};
use swarmer_plan::health::crashes::Crash;
use swarmer_plan::health::service_health::{self, Health, Mode, NodeState};
use swarmer_plan::health::serving::Serving;
use swarmer_plan::health::{ExitKind, FailedService};
use swarmer_plan::jobs::job_of;
use swarmer_plan::spec::image_copy::original;
use swarmer_plan::spec::job_labels::CRON_LABEL;
use swarmer_plan::spec::json::TasksByService;
use swarmer_plan::spec::one_off::RUN_LABEL;
use swarmer_plan::spec::pins::pinned_by;
use swarmer_plan::spec::replicas::Replicas;
use swarmer_plan::spec::task::TaskState;
use swarmer_plan::spec::{Node, Service, Spec, Task, slow_stop};
use swarmer_plan::stacks::retired_jobs::retired_at;
use swarmer_plan::swarm::{Records, crowded};
use swarmer_runtime::http_client::Request;
use swarmer_runtime::task::clock;

use super::{names, statuses};
use crate::docker::lists::parse_list;
use crate::docker::{EngineError, Filter, LocalEngine};

/// What the cluster knows about one of the Swarm's nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// The member's name, which can differ from the host name that Docker shows.
    pub name: String,
    /// The cluster notices a dead node several seconds before the Swarm does.
    pub unreachable: bool,
}

/// The cluster's members by their node IDs in the Swarm.
pub type ClusterNodes = BTreeMap<String, ClusterNode>;

/// For this long after a task has changed, a problem can appear without another change.
const SETTLING: Duration = Duration::from_secs(40);

#[derive(Default)]
pub struct ServiceProblems {
    pub failed: Vec<FailedService>,
    /// The entries of the fact `SWARM_CROWDED`.
    pub crowded: Vec<String>,
    /// The ID and the recent crashes of each service that is no job.
    pub crashes: BTreeMap<String, (String, Vec<Crash>)>,
}

pub fn cluster_nodes(state: &State) -> ClusterNodes {
    let recorded = Records::read(state).ok().and_then(|records| records.nodes);
    let recorded = recorded.into_iter().flat_map(|record| record.value.nodes);
    let nodes = recorded.filter_map(|(id, entry)| {
        let member = state.member(id)?;
        let node = ClusterNode {
            name: member.name.to_string(),
            unreachable: member.status.is_unreachable(),
        };
        Some((entry.swarm, node))
    });
    nodes.collect()
}

impl LocalEngine {
    /// All services by name, without their `urls`. `cluster` shows whether their tasks do their work.
    pub async fn service_overviews(
        &self,
        members: &ClusterNodes,
        cluster: &ClusterStatus,
    ) -> Result<Vec<ServiceOverview>, EngineError> {
        let (services, tasks, nodes) = self.listings().await?;
        let now = clock::unix_millis();
        overviews(&services, &tasks, &nodes, members, cluster, now)
    }

    /// What is wrong with the services. Runs and scheduled jobs are reported elsewhere.
    ///
    /// `settled` is the hash of the last listings whose result cannot change with time. For the same listings, the
    /// result is `None`, because parsing them again would be most of an idle agent's work.
    pub async fn service_problems(
        &self,
        members: &ClusterNodes,
        settled: &mut Option<u64>,
    ) -> Result<Option<ServiceProblems>, EngineError> {
        let listings = tokio::try_join!(
            self.send("service ls", Request::get("/services")),
            self.send("service ps", Request::get("/tasks")),
            self.send("node ls", Request::get("/nodes")),
        )?;
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&listings);
        if *settled == Some(hash) {
            return Ok(None);
        }
        let services: Vec<Service> = parse_list("service ls", &listings.0)?;
        let tasks: Vec<Task> = parse_list("service ps", &listings.1)?;
        let nodes: Vec<Node> = parse_list("node ls", &listings.2)?;
        let now = clock::unix_millis();
        let crowded = crowded(&services, &tasks, &nodes, now).into_iter();
        let mut problems = ServiceProblems {
            crowded: crowded
                .map(|(name, node)| format!("{name}={node}"))
                .collect(),
            ..ServiceProblems::default()
        };
        let is_recent = |task: &Task| now - task.since() < SETTLING;
        let is_changing = tasks.iter().any(is_recent);
        let tasks = TasksByService::new(&tasks);
        let nodes = node_states(&nodes, members);
        for found in &services {
            let spec = found.spec();
            let name = found.name();
            if spec.has_label(RUN_LABEL) || spec.is_job_template() {
                continue;
            }
            let mut service = service(found, &tasks, &nodes);
            service.replicas = Replicas::of_spec(spec).map_or(service.replicas, |all| all.asked);
            if let (Some(kind), Some(reason)) =
                (service.exit_kind(now), service.verdict(now).reason)
            {
                let running = service
                    .tasks
                    .iter()
                    .filter(|task| task.is_available())
                    .count() as u64;
                problems.failed.push(FailedService {
                    service: name.to_owned(),
                    kind,
                    reason,
                    running,
                });
            }
            problems.failed.extend(failed_command(spec));
            if !service.mode.is_job() && job_of(spec).is_none() {
                let crashes = tasks
                    .of(found)
                    .zip(&service.tasks)
                    .filter_map(|(task, read)| Crash::read(task, &read.node, now));
                problems
                    .crashes
                    .insert(name.to_owned(), (found.id().to_owned(), crashes.collect()));
            }
        }
        *settled = (problems.failed.is_empty() && !is_changing).then_some(hash);
        Ok(Some(problems))
    }

    /// The service's ID and its tasks, without their `usage`.
    pub async fn task_overviews(
        &self,
        name: &str,
        members: &ClusterNodes,
    ) -> Result<(String, Vec<TaskOverview>), EngineError> {
        let found = self.inspect_service(name).await?;
        let id = found.id();
        let tasks = self.list_tasks(Filter::services(&[id]));
        let (tasks, nodes) = tokio::try_join!(tasks, self.list_nodes(Filter::ALL))?;
        let tasks = TasksByService::new(&tasks);
        let service = service(&found, &tasks, &node_states(&nodes, members));
        let tasks = service.current_first().into_iter();
        let tasks = tasks.map(|(task, current)| task_overview(task.clone(), current));
        Ok((id.to_owned(), tasks.collect()))
    }
}

fn overviews(
    services: &[Service],
    tasks: &[Task],
    nodes: &[Node],
    members: &ClusterNodes,
    cluster: &ClusterStatus,
    now: UnixMillis,
) -> Result<Vec<ServiceOverview>, EngineError> {
    let statuses = statuses(services, tasks, &names(nodes));
    let nodes = node_states(nodes, members);
    let tasks = TasksByService::new(tasks);
    let by_name: HashMap<&str, &Service> = services
        .iter()
        .map(|service| (service.name(), service))
        .collect();
    let overviews = statuses.into_iter().filter_map(|status| {
        let found = *by_name.get(status.name.as_str())?;
        // The runs of a scheduled job are shown as part of that job.
        if job_of(found.spec()).is_some() {
            return None;
        }
        let mut service = service(found, &tasks, &nodes);
        service.replicas = service.replicas.saturating_sub(status.stand_ins);
        let available = service.tasks.iter().filter(|task| task.is_available());
        let available = Vec::from_iter(available.map(|task| task.node.clone()));
        let nodes = Vec::from_iter(BTreeSet::from_iter(available.clone()));
        let serving = Serving {
            status: cluster,
            name: &status.name,
            registered: status.registered.as_deref(),
            nodes: &nodes,
        };
        service.serving_problem = serving.problem();
        let mut verdict = service.verdict(now);
        if is_finished(found.spec()) || retired_at(found.spec()).is_some() {
            verdict.health = Health::Completed;
            verdict.reason = None;
        }
        if let Some(failed) = failed_command(found.spec()) {
            verdict.health = Health::Failing;
            verdict.reason = Some(failed.reason);
        }
        if found.is_within_grace(now) {
            verdict.health = Health::Starting;
            verdict.reason = Some(slow_stop::WAITING.to_owned());
        }
        let schedule = found.find_label(CRON_LABEL);
        if schedule.is_some() {
            verdict.health = if found.spec().is_stopped() {
                Health::Stopped
            } else {
                Health::Scheduled
            };
            verdict.reason = None;
        }

        let stack = found.spec().stack();
        Some(ServiceOverview {
            status,
            stack: stack.map(str::to_owned),
            mode: service.mode,
            urls: Vec::new(),
            url_health: Vec::new(),
            nodes,
            available: available.len() as u64,
            restarts: service.restarts(),
            health: verdict.health,
            reason: verdict.reason,
            since: None,
            is_paused: false,
            schedule: schedule.map(str::to_owned),
            ports: published_ports(found),
        })
    });
    Ok(overviews.collect())
}

/// A one-off command that has failed has no tasks that would show it.
fn failed_command(spec: &Spec) -> Option<FailedService> {
    Some(FailedService {
        service: spec.name().to_owned(),
        kind: ExitKind::NotRestarted,
        reason: format!(
            "it exited with code {}, and has no `restart`. `swarmer why` shows its log, and `swarmer up` runs it again",
            failure_code(spec)?
        ),
        running: 0,
    })
}

/// Unlike the specification, the endpoint has the numbers that Swarm has chosen.
fn published_ports(service: &Service) -> Vec<PublishedPort> {
    let ports = service.published_ports();
    let ports = ports.map(|port| PublishedPort {
        published: port.published(),
        target: port.target(),
        protocol: port.protocol().unwrap_or_default().to_owned(),
        is_host_mode: port.is_host_mode(),
    });
    ports.collect()
}

/// The name, state and description of each node, by its ID in the Swarm.
type NodeStates<'n> = HashMap<&'n str, (&'n str, NodeState, &'n Node)>;

fn node_states<'n>(nodes: &'n [Node], members: &'n ClusterNodes) -> NodeStates<'n> {
    let hostnames = names(nodes);
    let states = nodes.iter().filter_map(|node| {
        let id = Some(node.id()).filter(|id| !id.is_empty())?;
        let member = members.get(id);
        let state = if node.is_down() || member.is_some_and(|member| member.unreachable) {
            NodeState::Unreachable
        } else if node.is_drained() {
            NodeState::Drained
        } else {
            NodeState::Ready
        };
        let name = member.map(|member| member.name.as_str());
        let name = name.or_else(|| hostnames.get(id).copied()).unwrap_or(id);
        Some((id, (name, state, node)))
    });
    states.collect()
}

fn service(
    found: &Service,
    tasks: &TasksByService<'_>,
    nodes: &NodeStates<'_>,
) -> service_health::Service {
    let spec = found.spec();
    let (mode, replicas) = if let Some(count) = spec.completions() {
        (Mode::ReplicatedJob, Some(count))
    } else if spec.is_global_job() {
        (Mode::GlobalJob, None)
    } else if spec.is_global() {
        (Mode::Global, None)
    } else {
        (Mode::Replicated, spec.replicas())
    };
    let own = tasks.of(found).map(|listed| task(listed, found, nodes));
    service_health::Service {
        mode,
        replicas: replicas.unwrap_or(1),
        update: found.update_state().to_owned(),
        tasks: own.collect(),
        is_never_restarted: found.spec().is_never_restarted(),
        is_server: found.spec().is_server(),
        serving_problem: None,
    }
}

fn task(task: &Task, service: &Service, nodes: &NodeStates<'_>) -> service_health::Task {
    let id = task.node_id();
    let (node, mut node_state, description) = match nodes.get(id) {
        Some(known) => *known,
        None if id.is_empty() => ("", NodeState::Ready, Node::MISSING),
        // A node that is not listed was removed from the Swarm.
        None => (id, NodeState::Unreachable, Node::MISSING),
    };
    let is_pinned = (task.template().constraints()).any(|text| pinned_by(text).is_some());
    // A global service needs no task on a node that no longer meets its constraints, such as a promoted worker.
    let is_excluded =
        !is_pinned && !description.is_null() && !description.qualifies(service.spec());
    if is_excluded && node_state == NodeState::Ready && service.spec().is_global() {
        node_state = NodeState::Drained;
    }
    let state = task.state_name();
    let is_complete = task.state() == TaskState::Complete;
    let error = Some(task.masked_error()).filter(|error| !error.is_empty() && !is_complete);
    service_health::Task {
        id: task.id().to_owned(),
        slot: task.slot(),
        node: node.to_owned(),
        node_state,
        state: state.to_owned(),
        desired_state: task.desired_state_name().to_owned(),
        up_to_date: task.is_current(description, service),
        created: task.created(),
        since: task.since(),
        image: original(task.container().image()),
        is_pinned,
        error,
    }
}

fn task_overview(task: service_health::Task, current: bool) -> TaskOverview {
    // Docker keeps the last state that a dead node has reported.
    let is_unknown =
        task.node_state == NodeState::Unreachable && task.state() == TaskState::Running;
    let unreachable = is_unknown.then(|| format!("node {} is unreachable", task.node));
    TaskOverview {
        id: task.id,
        slot: task.slot,
        node: task.node,
        state: task.state,
        desired_state: task.desired_state,
        current,
        created: task.created,
        since: task.since,
        image: task.image,
        error: task.error.or(unreachable),
        usage: Usage::default(),
    }
}

#[cfg(test)]
mod tests;
