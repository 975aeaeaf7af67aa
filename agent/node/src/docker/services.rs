//! The Swarm's services, as operators see and change them. Only a manager's engine can answer.

mod overview;
pub mod usage;

use std::collections::{BTreeMap, HashMap};

use bollard::models::{Node, Service, Task, TaskState};
use bollard::query_parameters::{ListNodesOptions, ListServicesOptionsBuilder, ListTasksOptions};
use serde_json::{Value, json};
use swarmer_api::swarm::{SwarmServiceStatus, TaskError};
use swarmer_plan::operations::change_check::unstoppable;
use swarmer_plan::operations::change_check::{ChangeCheck, ServiceChange, ServiceState};
use swarmer_plan::operations::stop::{contested_data, second_writer};
use swarmer_plan::operations::{selection, task};
use swarmer_plan::spec::image_copy::original;
use swarmer_plan::spec::job_labels::is_template;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::one_off::is_run_of;
use swarmer_plan::spec::replicas::Replicas;
use swarmer_plan::spec::stopped;
use swarmer_plan::stacks::completed_jobs;
use swarmer_runtime::http_client::escape_path;

use super::error::EngineError;
use super::failover;
use super::local::LocalEngine;
use super::sequence::in_sequence;

pub use overview::{ClusterNode, ClusterNodes, ServiceProblems, cluster_nodes};
pub use usage::{UsageByTask, UsageReader};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewService {
    pub name: String,
    pub image: String,
    pub replicas: i64,
    /// On which its containers listen. Each node publishes it, at a port that is free.
    pub port: Option<u16>,
}

impl LocalEngine {
    /// The image of each service; `None`: this engine is not a manager.
    pub async fn service_images(&self) -> Result<Option<Vec<String>>, EngineError> {
        match self.list().await {
            Ok(listed) => Ok(Some(listed.into_iter().filter_map(image).collect())),
            Err(EngineError::Api { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub async fn services(&self) -> Result<Vec<SwarmServiceStatus>, EngineError> {
        let tasks = self.call("service ps", self.timeout, async |docker| {
            docker.list_tasks(None::<ListTasksOptions>).await
        });
        let (services, tasks, nodes) = tokio::try_join!(self.list(), tasks, self.nodes())?;
        Ok(statuses(services, &tasks, &names(&nodes)))
    }

    pub(super) async fn nodes(&self) -> Result<Vec<Node>, EngineError> {
        self.call("node ls", self.timeout, async |docker| {
            docker.list_nodes(None::<ListNodesOptions>).await
        })
        .await
    }

    async fn list(&self) -> Result<Vec<Service>, EngineError> {
        let options = ListServicesOptionsBuilder::new().status(true).build();
        self.call("service ls", self.timeout, async |docker| {
            docker.list_services(Some(options)).await
        })
        .await
    }

    pub async fn create_service(&self, new: NewService) -> Result<(), EngineError> {
        let port = new.port.map(|port| json!({ "TargetPort": port }));
        let spec = json!({
            "Name": new.name,
            "TaskTemplate": { "ContainerSpec": { "Image": new.image } },
            "Mode": { "Replicated": { "Replicas": new.replicas } },
            "EndpointSpec": { "Ports": port.as_slice() },
        });
        self.create_spec(spec).await
    }

    pub async fn remove_service(&self, name: &str) -> Result<(), EngineError> {
        self.call("service rm", self.timeout, async |docker| {
            docker.delete_service(name).await
        })
        .await
    }

    /// Returns what an operator must know before this change, and changes nothing.
    pub async fn check_change(
        &self,
        name: &str,
        change: &ServiceChange,
        members: &ClusterNodes,
    ) -> Result<ChangeCheck, EngineError> {
        let path = format!("/services/{}", escape_path(name));
        let (service, mut runs, nodes) = tokio::try_join!(
            self.get("service inspect", &path),
            self.runs(),
            self.get_all("node ls", "/nodes"),
        )?;
        runs.retain(|run| is_run_of(selection::name(run), selection::name(&service)));
        let ids = runs
            .iter()
            .chain([&service])
            .map(|found| string(&found["ID"]));
        let tasks = self.tasks_by("service", &Vec::from_iter(ids)).await?;
        let tasks = task::Task::list(&tasks.into()).into_iter();
        let (tasks, run_tasks): (Vec<_>, Vec<_>) =
            tasks.partition(|task| service["ID"] == task.service_id);
        let is_reachable = |id: &str| {
            let is_ready = |node: &Value| node["ID"] == id && node["Status"]["State"] == "ready";
            nodes.iter().any(is_ready) && members.get(id).is_none_or(|node| !node.unreachable)
        };
        let mut check = ServiceState {
            service: &service,
            tasks: &tasks,
            run_tasks: &run_tasks,
            nodes: &nodes,
            is_reachable: &is_reachable,
        }
        .check(change);
        if *change == ServiceChange::Start {
            let (spec, writers) = (
                &service["Spec"],
                self.running_writers(&service["Spec"]).await?,
            );
            check
                .risks
                .extend(writers.iter().map(|other| second_writer(spec, other)));
        }
        Ok(check)
    }

    /// The specifications of the running services that write to the data of this stopped one.
    pub(crate) async fn running_writers(&self, stopped: &Value) -> Result<Vec<Value>, EngineError> {
        let mut others = self.get_all("service ls", "/services").await?;
        others.retain(|other| !contested_data(stopped, &other["Spec"]).is_empty());
        if others.is_empty() || is_template(stopped) {
            return Ok(Vec::new());
        }
        let ids: Vec<&str> = others.iter().map(|other| string(&other["ID"])).collect();
        let (tasks, nodes) = tokio::try_join!(self.tasks_by("service", &ids), self.listed_nodes())?;
        let mut tasks = task::Task::list(&tasks.into());
        // Swarm lists the tasks of a dead node as running for a day.
        let is_ready = |id: &str| {
            nodes
                .iter()
                .any(|node| node["ID"] == id && node["Status"]["State"] == "ready")
        };
        tasks.retain(|task| task.is_running() && is_ready(&task.node));
        others.retain(|other| tasks.iter().any(|task| other["ID"] == task.service_id));
        Ok(others.iter().map(|other| other["Spec"].clone()).collect())
    }

    /// A new image gets its digest if a registry provides it, so that all nodes run the same image.
    pub async fn change_service(
        &self,
        name: &str,
        change: ServiceChange,
    ) -> Result<(), EngineError> {
        in_sequence(|| self.try_change(name, &change)).await
    }

    async fn try_change(&self, name: &str, change: &ServiceChange) -> Result<(), EngineError> {
        let path = format!("/services/{}", escape_path(name));
        let found = self.get("service inspect", &path).await?;
        let mut spec = found["Spec"].clone();
        let starts_tasks = matches!(
            change,
            ServiceChange::Replicas(1..) | ServiceChange::Restart
        );
        if starts_tasks && is_template(&spec) {
            return Err(EngineError::Api {
                act: "service update",
                status: 400,
                message: format!(
                    "{name} is a scheduled job, which cannot be scaled or restarted: use `swarmer job run {name}`"
                ),
            });
        }
        let obstacle = unstoppable(&spec)
            .filter(|_| matches!(change, ServiceChange::Stop | ServiceChange::Start));
        if let Some(obstacle) = obstacle {
            return Err(EngineError::Api {
                act: "service update",
                status: 400,
                message: obstacle.problem,
            });
        }
        if matches!(change, ServiceChange::Restart | ServiceChange::Image(_)) {
            completed_jobs::reactivate(&mut spec);
        }
        let task = &mut spec["TaskTemplate"];
        match change {
            ServiceChange::Stop => {
                let replicas = Replicas::of_service(&found).map_or(1, |count| count.asked);
                stopped::stop(&mut spec, replicas);
            }
            ServiceChange::Start => stopped::start(&mut spec),
            ServiceChange::Replicas(count) => {
                stopped::start(&mut spec);
                let replicated = spec["Mode"].get_mut("Replicated");
                let replicated = replicated.ok_or_else(|| EngineError::Api {
                    act: "service scale",
                    status: 400,
                    message: "a global service runs one task on every node and cannot be scaled"
                        .to_owned(),
                })?;
                *replicated = json!({ "Replicas": count });
            }
            ServiceChange::Image(image) => {
                task["ContainerSpec"]["Image"] = json!(image);
                self.pin_image(&mut spec, None).await;
            }
            ServiceChange::Restart => {
                let times = task["ForceUpdate"].as_u64().unwrap_or(0);
                task["ForceUpdate"] = json!(times + 1);
            }
            ServiceChange::RollBack => return self.roll_back(&found).await,
        }
        self.update_spec(&found, &spec).await
    }
}

fn image(service: Service) -> Option<String> {
    service.spec?.task_template?.container_spec?.image
}

/// Hostnames by id.
pub(super) fn names(nodes: &[Node]) -> HashMap<&str, &str> {
    let names = nodes.iter().map(|node| {
        let hostname = node.description.as_ref()?.hostname.as_deref()?;
        Some((node.id.as_deref()?, hostname))
    });
    names.flatten().collect()
}

fn statuses(
    services: Vec<Service>,
    tasks: &[Task],
    names: &HashMap<&str, &str>,
) -> Vec<SwarmServiceStatus> {
    let mut statuses: Vec<_> = services
        .into_iter()
        .map(|service| {
            let id = service.id.as_deref();
            let own = tasks.iter().filter(|task| task.service_id.as_deref() == id);
            let own = places(own, replicas(&service));
            let count = |fits: fn(&[&Task]) -> bool| {
                let found = own.iter().filter(|tasks| fits(tasks));
                found.count() as u64
            };
            let (ended, given_up) = (count(has_ended), count(is_given_up));
            let counted = service.service_status.clone().unwrap_or_default();
            let all = counted.running_tasks.unwrap_or(0) + ended;
            // Tasks that failed once on a node that takes none any more are no loss.
            let lacks = all < counted.desired_tasks.unwrap_or(0);
            SwarmServiceStatus {
                given_up: if lacks { given_up } else { 0 },
                ..status(service, errors(own, names, lacks), ended)
            }
        })
        .collect();
    statuses.sort_by(|one, other| one.name.cmp(&other.name));
    statuses
}

fn status(service: Service, errors: Vec<TaskError>, ended: u64) -> SwarmServiceStatus {
    let tasks = service.service_status.clone().unwrap_or_default();
    let stand_ins = failover::replicas_of(&service).map_or(0, |replicas| replicas.stand_ins);
    let update = service.update_status.as_ref().and_then(|update| {
        let state = update.state?.to_string();
        let message = update.message.clone().unwrap_or_default();
        (state != "completed").then(|| format!("{state}: {message}"))
    });
    let spec = service.spec.clone().unwrap_or_default();
    let container = spec.task_template.and_then(|task| task.container_spec);
    let container = container.unwrap_or_default();
    let variables = container.env.unwrap_or_default();
    let variable = |text: &String| Some(text.strip_prefix("SERVICE_NAME=")?.to_owned());
    let label = |labels: Option<HashMap<String, String>>| labels?.remove("SERVICE_NAME");
    // Labels take precedence, those of the service over its containers'.
    let registered = label(spec.labels).or_else(|| label(container.labels));
    SwarmServiceStatus {
        registered: registered.or_else(|| variables.iter().find_map(variable)),
        name: spec.name.unwrap_or_default(),
        replicas: replicas(&service).map(|all| all.saturating_sub_unsigned(stand_ins)),
        image: original(&image(service).unwrap_or_default()),
        running: tasks.running_tasks.unwrap_or(0),
        desired: (tasks.desired_tasks.unwrap_or(0)).saturating_sub(ended + stand_ins),
        stand_ins,
        ended,
        given_up: 0,
        update,
        errors,
    }
}

fn replicas(service: &Service) -> Option<i64> {
    let mode = service.spec.as_ref()?.mode.as_ref()?;
    mode.replicated.as_ref()?.replicas
}

/// The tasks that took the same place one after the other, the newest first. Without the places that were
/// given up when the service got fewer `replicas`.
fn places<'t>(tasks: impl Iterator<Item = &'t Task>, replicas: Option<i64>) -> Vec<Vec<&'t Task>> {
    let mut places: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    let has_place = |task: &&Task| task.slot.unwrap_or(0) <= replicas.unwrap_or(i64::MAX);
    for task in tasks.filter(has_place) {
        let node = match task.slot {
            None | Some(0) => task.node_id.as_deref(),
            Some(_) => None,
        };
        places.entry((task.slot, node)).or_default().push(task);
    }
    let mut places: Vec<_> = places.into_values().collect();
    for tasks in &mut places {
        tasks.sort_by_key(|task| std::cmp::Reverse(task.version.as_ref().and_then(|v| v.index)));
    }
    places
}

fn state(task: &Task) -> Option<TaskState> {
    task.status.as_ref()?.state
}

/// Swarm makes a new task for each that is to run again.
fn has_ended(place: &[&Task]) -> bool {
    let newest = place.first();
    newest.is_some_and(|task| state(task) == Some(TaskState::COMPLETE))
}

/// Swarm makes a new task at once for each that it starts again.
fn is_given_up(place: &[&Task]) -> bool {
    place.first().is_some_and(|task| {
        task.desired_state == Some(TaskState::SHUTDOWN)
            && matches!(state(task), Some(TaskState::FAILED | TaskState::REJECTED))
    })
}

/// A place's newest task says whether it runs, and if it does not, the newest that has an error says why.
/// Errors of an older version of the service, or of an earlier run of a job, are left out.
/// `lacks`: the service has fewer tasks than it is to have.
fn errors(places: Vec<Vec<&Task>>, names: &HashMap<&str, &str>, lacks: bool) -> Vec<TaskError> {
    let errors = places.into_iter().filter_map(|tasks| {
        let is_wanted = |task: &&&Task| {
            !matches!(
                task.desired_state,
                Some(TaskState::SHUTDOWN | TaskState::REMOVE)
            )
        };
        let given_up = tasks.first().filter(|_| lacks && is_given_up(&tasks));
        let wanted = given_up.or_else(|| tasks.iter().find(is_wanted))?;
        if matches!(
            state(wanted),
            Some(TaskState::RUNNING | TaskState::COMPLETE)
        ) {
            return None;
        }
        let mut same_version = tasks
            .iter()
            .filter(|task| task.spec == wanted.spec && task.job_iteration == wanted.job_iteration);
        same_version.find_map(|task| {
            let error = task.status.as_ref()?.err.clone()?;
            let node = task.node_id.as_deref().and_then(|id| names.get(id));
            (!error.is_empty()).then(|| TaskError {
                node: node.copied().unwrap_or_default().to_owned(),
                error,
            })
        })
    });
    let mut errors: Vec<_> = errors.collect();
    errors.sort();
    errors.dedup();
    errors
}

#[cfg(test)]
mod tests {
    use bollard::models::{ObjectVersion, TaskStatus};

    use super::*;

    fn task(slot: i64, index: u64, wanted: TaskState, state: TaskState, error: &str) -> Task {
        Task {
            slot: Some(slot),
            node_id: Some("n1".into()),
            version: Some(ObjectVersion { index: Some(index) }),
            desired_state: Some(wanted),
            status: Some(TaskStatus {
                state: Some(state),
                err: Some(error.to_owned()),
                ..TaskStatus::default()
            }),
            ..Task::default()
        }
    }

    #[test]
    fn a_place_that_runs_again_has_no_error_and_others_have_their_last() {
        let names = HashMap::from([("n1", "w1")]);
        let tasks = [
            task(1, 1, TaskState::SHUTDOWN, TaskState::FAILED, "exit (1)"),
            task(1, 4, TaskState::RUNNING, TaskState::RUNNING, ""),
            task(2, 2, TaskState::SHUTDOWN, TaskState::REJECTED, "old"),
            task(
                2,
                3,
                TaskState::SHUTDOWN,
                TaskState::REJECTED,
                "No such image",
            ),
            task(2, 5, TaskState::RUNNING, TaskState::PREPARING, ""),
            // It was scaled down.
            task(3, 6, TaskState::SHUTDOWN, TaskState::FAILED, "exit (1)"),
        ];
        let error = TaskError {
            node: "w1".to_owned(),
            error: "No such image".to_owned(),
        };
        let of = |replicas| errors(places(tasks.iter(), replicas), &names, true);
        assert_eq!(of(Some(2)), [error]);
        let given_up = of(Some(3)).into_iter().map(|one| one.error);
        assert_eq!(given_up.collect::<Vec<_>>(), ["No such image", "exit (1)"]);
    }

    #[test]
    fn the_error_of_an_older_version_is_not_shown_for_a_new_task() {
        let old = task(1, 1, TaskState::SHUTDOWN, TaskState::FAILED, "exit (1)");
        let mut new = task(1, 2, TaskState::RUNNING, TaskState::PREPARING, "");
        new.spec = Some(bollard::models::TaskSpec::default());
        let places = places([&old, &new].into_iter(), Some(1));
        assert_eq!(errors(places, &HashMap::new(), true), []);
    }

    #[test]
    fn a_job_has_ended_when_its_newest_task_has() {
        let done = task(0, 3, TaskState::COMPLETE, TaskState::COMPLETE, "");
        let again = task(0, 4, TaskState::RUNNING, TaskState::PREPARING, "");
        assert!(has_ended(&places([&done].into_iter(), None)[0]));
        assert!(!has_ended(&places([&done, &again].into_iter(), None)[0]));
    }
}
