//! The engine calls for pinned volumes: containers on any node, and node labels and tasks on a manager.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::time::Duration;

use bollard::models::{Volume, VolumeCreateRequest};
use bollard::query_parameters::StopContainerOptionsBuilder;
use serde_json::Value;
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::TasksByService;
use swarmer_plan::spec::labels::SERVICE_NAME_LABEL;
use swarmer_plan::spec::pins::{HERE, ServiceVolumes, Tasks, constraint, label};
use swarmer_plan::spec::task::TaskState;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_plan::spec::{Node, Service};
use swarmer_plan::stacks::retired_jobs;
use swarmer_runtime::http_client::{Request, escape_path};

use super::error::EngineError;
use super::lists::{ALL_CONTAINERS, Filter, parse_list};
use super::local::LocalEngine;

const PULL: Duration = Duration::from_mins(5);
/// For a container at a low CPU limit, about half of the attempts fail.
const PAUSE_ATTEMPTS: usize = 10;

/// A running container that mounts a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeUser {
    pub id: String,
    pub name: String,
    /// The container's service. It is empty if the container is not a task.
    pub service: String,
    pub paused: bool,
}

impl LocalEngine {
    /// Creates the volume if it is missing. Returns its directory, or `None` if it is not on this machine's disk.
    pub async fn local_volume(&self, name: &str) -> Result<Option<PathBuf>, EngineError> {
        let volume = self.create_volume(name, HashMap::new()).await?;
        let is_plain = volume.driver == "local" && volume.options.is_empty();
        Ok(is_plain.then(|| volume.mountpoint.into()))
    }

    /// bollard cannot read a volume whose driver reports a status.
    pub async fn inspect_volume(&self, name: &str) -> Result<Option<Value>, EngineError> {
        let path = format!("/volumes/{}", escape_path(name));
        EngineError::optional(self.get("volume inspect", &path).await)
    }

    /// Creates a local volume with these labels, and returns it. An existing volume is returned unchanged.
    pub async fn create_volume(
        &self,
        name: &str,
        labels: HashMap<String, String>,
    ) -> Result<Volume, EngineError> {
        let request = VolumeCreateRequest {
            name: Some(name.to_owned()),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        self.call("volume create", self.timeout, async |docker| {
            docker.create_volume(request).await
        })
        .await
    }

    /// Waits for the containers with this volume that are being started. Docker lists such a container as running
    /// only some time after it has mounted the volume, but it delays an inspection until the start has ended.
    pub async fn wait_for_starts(&self, volume: &str) -> Result<(), EngineError> {
        let filter = Filter::ALL.and("volume", &[volume]);
        let path = filter.and("status", &["created"]).path(ALL_CONTAINERS);
        for container in self.get_all("container ls", &path).await? {
            let id = ListedContainerView(&container).id();
            self.inspect_container(id).await?;
        }
        Ok(())
    }

    pub async fn users_of(&self, volume: &str) -> Result<Vec<VolumeUser>, EngineError> {
        let filter = Filter::ALL.and("volume", &[volume]);
        let all = self.running_containers(filter).await?;
        let users = all.iter().map(ListedContainerView).map(|user| VolumeUser {
            id: user.id().to_owned(),
            name: user.names().next().unwrap_or_default().replace('/', ""),
            service: user.label(SERVICE_NAME_LABEL).to_owned(),
            paused: user.state() == "paused",
        });
        Ok(users.collect())
    }

    /// Repeats a pause if runc could not freeze a busy container in time.
    pub async fn set_paused(&self, container: &str, paused: bool) -> Result<(), EngineError> {
        let act = if paused { "pause" } else { "unpause" };
        let send = || {
            self.call(act, self.timeout, async |docker| {
                if paused {
                    docker.pause_container(container).await
                } else {
                    docker.unpause_container(container).await
                }
            })
        };
        for _ in 1..PAUSE_ATTEMPTS {
            match send().await {
                Err(error) if error.is_failed_freeze() => {}
                result => return result,
            }
        }
        send().await
    }

    /// Sends the container its stop signal, and kills it after `grace` seconds.
    pub async fn stop_container(&self, container: &str, grace: u64) -> Result<(), EngineError> {
        let options = StopContainerOptionsBuilder::new().t(grace.try_into().unwrap_or(i32::MAX));
        let limit = self.timeout + Duration::from_secs(grace);
        self.call("stop", limit, async |docker| {
            let stopped = docker.stop_container(container, Some(options.build()));
            stopped.await.map(drop)
        })
        .await
    }

    /// Pulls the image, unless the engine already has it.
    pub async fn pull(&self, image: &str) -> Result<(), EngineError> {
        // Without a tag, Docker would pull all tags.
        if ImageRef(image).has_version() && self.inspect_image(image).await.is_none() {
            self.pull_image(image, "", None, PULL).await?;
        }
        Ok(())
    }

    pub async fn leads_swarm(&self, own_id: &str) -> bool {
        let own = self.inspect_node(own_id).await;
        own.is_ok_and(|own| own.is_leader())
    }

    /// Also returns the services that reserve resources. Tasks are only read for the services that have a volume's
    /// constraint, mount a volume of interest, or compete with a pinned service for resources.
    pub async fn services_with_volumes(
        &self,
        is_of_interest: impl Fn(&str) -> bool,
    ) -> Result<Vec<ServiceVolumes>, EngineError> {
        let body = self.send("service ls", Request::get("/services")).await?;
        let all = self.polled.services.parse(body, |body| {
            parse_list("service ls", body).map(with_volumes)
        })?;
        let is_pinned = |name: &String| {
            is_of_interest(name) || all.iter().any(|(_, service)| service.pins.contains(name))
        };
        // The choice of a volume's node must know what other services have reserved there.
        let competes = all
            .iter()
            .any(|(_, service)| !service.pins.is_empty() && service.needs.reserves());
        let ids: Vec<&str> = all
            .iter()
            .filter(|(_, service)| {
                service.pins.union(&service.mounts).any(is_pinned)
                    || competes && service.needs.reserves()
            })
            .map(|(raw, _)| raw.id())
            .collect();
        let path = Filter::services(&ids).path("/tasks");
        let body = if ids.is_empty() {
            Ok(bytes::Bytes::from_static(b"[]"))
        } else {
            self.send("service ps", Request::get(&path)).await
        };
        let tasks = match body {
            Err(error) if error.is_not_found() => self.tasks_of_listed(&ids).await?.into(),
            body => self.polled.tasks.list("service ps", body?)?,
        };
        let tasks = TasksByService::new(tasks.iter());
        let services = all.iter().map(|(raw, service)| ServiceVolumes {
            tasks: Tasks::of(raw, tasks.of(raw)),
            ..service.clone()
        });
        Ok(services.collect())
    }

    /// Adds or removes the constraints of these volumes. Docker refuses if the service has changed since it was
    /// listed, because the decision may then be wrong.
    pub async fn set_pins(
        &self,
        service: &ServiceVolumes,
        volumes: &BTreeSet<String>,
        pinned: bool,
    ) -> Result<(), EngineError> {
        let mut found = self.editable_service(&service.name).await?;
        found.set_version(service.version);
        let mut spec = found.spec().clone();
        for volume in volumes {
            spec.set_pin(volume, pinned.then(|| constraint(volume)).as_deref());
        }
        self.update_spec(&found, &spec).await
    }

    /// Retires the service if it is a job that has completed or failed, so that Swarm does not repeat it.
    pub async fn retire_job(&self, name: &str) -> Result<(), EngineError> {
        let found = self.editable_service(name).await?;
        match retired_jobs::retired(&found, &self.list_tasks(Filter::services(&[name])).await?) {
            Some(spec) => self.update_spec(&found, &spec).await,
            None => Ok(()),
        }
    }

    /// Sets the labels of these volumes on `node`, and removes those of other volumes. `node` is Docker's listing,
    /// and Docker refuses the update if the node has changed since then.
    pub async fn label_volumes(
        &self,
        node: &Node,
        volumes: &[(String, bool)],
    ) -> Result<(), EngineError> {
        let mut spec = node["Spec"].clone();
        for (volume, is_here) in volumes {
            if *is_here {
                spec["Labels"][label(volume)] = HERE.into();
            } else if let Some(labels) = spec.get_mut("Labels").and_then(Value::as_object_mut) {
                labels.remove(&label(volume));
            }
        }
        if spec == node["Spec"] {
            Ok(())
        } else {
            self.update_node(node, &spec).await
        }
    }

    /// Returns the IDs of the service's tasks that are waiting for a node.
    pub async fn pending_tasks(&self, service: &str) -> Result<BTreeSet<String>, EngineError> {
        let filter = Filter::services(&[service]).desired(&["running", "ready"]);
        let all = self.list_tasks(filter).await?;
        let pending = all.iter().filter(|task| task.state() == TaskState::Pending);
        Ok(pending.map(|task| task.id().to_owned()).collect())
    }
}

/// The services in Docker's listing that mount a volume or have its constraint, without their tasks.
fn with_volumes(listed: Vec<Service>) -> Vec<(Service, ServiceVolumes)> {
    let all = listed.into_iter().map(|raw| {
        let service = ServiceVolumes {
            version: raw.version(),
            created: raw.created(),
            ..ServiceVolumes::of(raw.name(), raw.spec())
        };
        (raw, service)
    });
    all.filter(|(_, service)| {
        !service.mounts.is_empty()
            || !service.pins.is_empty()
            || service.needs.reserves()
            || service.awaits_stop
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::http::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::docker::test_engine;

    #[tokio::test]
    async fn only_a_failed_freeze_repeats_a_pause() {
        let busy = "cannot pause container c: OCI runtime pause failed: unable to freeze: unknown";
        for (message, failures, is_paused, requests) in [
            (busy, 2, true, 3),
            (busy, usize::MAX, false, PAUSE_ATTEMPTS),
            ("container c is not running", 1, false, 1),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let socket = directory.path().join("docker.sock");
            let count = Arc::new(AtomicUsize::new(0));
            let seen = Arc::clone(&count);
            let error = json!({ "message": message });
            test_engine::serve(&socket, move |_| {
                if seen.fetch_add(1, Ordering::Relaxed) < failures {
                    (StatusCode::INTERNAL_SERVER_ERROR, error.clone())
                } else {
                    (StatusCode::OK, Value::Null)
                }
            });
            let result = LocalEngine::new(&socket).set_paused("c", true).await;
            assert_eq!(
                (result.is_ok(), count.load(Ordering::Relaxed)),
                (is_paused, requests),
                "{failures} times `{message}`"
            );
        }
    }
}
