//! Failover: reads what it needs from the engine, and sets the number of a service's temporary replicas.
//!
//! Swarm keeps one previous specification, the target of `docker service rollback`. To preserve it, a change
//! takes two updates: the service gets that specification back for some milliseconds.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use swarmer_core::model::UnixMillis;
use swarmer_plan::spec::json::unix_millis;
use swarmer_plan::spec::labels::SERVICE_ID_LABEL;
use swarmer_plan::spec::replicas::{PASSING, Replicas, TEMPORARY_REPLICAS};
use swarmer_plan::spec::views::{ListedContainerView, PortView};
use swarmer_plan::spec::{Service, Spec};
use swarmer_plan::swarm::{
    FailoverReason, ReplicatedService, TemporaryReplicas, WantedTask, task_volumes_fact,
};
use swarmer_runtime::http_client::Request;
use swarmer_runtime::task::clock;

use super::error::EngineError;
use super::lists::{Filter, RUNNING_CONTAINERS, parse_list};
use super::local::{LocalEngine, QUORUM_TIMEOUT};
use super::sequence::Outdated as _;
use super::specs::update_path;

/// Swarm writes to a service that is being updated, and refuses whoever has read it earlier.
pub(super) const TRIES: usize = 50;
const ACT: &str = "service scale";
/// Swarm has acted on a changed service or a new task by then, or never will.
const ACTS_WITHIN: Duration = Duration::from_secs(5);
/// For this long, a temporary replica is kept until a replacement runs.
const STARTS_WITHIN: Duration = Duration::from_mins(5);
/// The registry login belongs to the specification that is written, which is the previous one both times.
pub(super) const PREVIOUS_LOGIN: &str = "&registryAuthFrom=previous-spec";

impl LocalEngine {
    pub(super) async fn list_wanted_tasks(
        &self,
        services: &[ReplicatedService],
    ) -> Result<Vec<WantedTask>, EngineError> {
        let tasks = self.list_tasks(Filter::ALL.desired(&["running", "ready"]));
        let tasks = self.within("service ps", QUORUM_TIMEOUT, tasks).await??;
        let by_id: BTreeMap<&str, _> = services
            .iter()
            .map(|service| (&*service.id, service))
            .collect();
        Ok(tasks
            .iter()
            .map(|task| {
                let service = by_id.get(task.service_id()).copied();
                WantedTask::read(task, service, is_old(&task["CreatedAt"]))
            })
            .collect())
    }

    pub(super) async fn read_task_volumes(&self) -> Result<BTreeMap<String, bool>, EngineError> {
        let request = Request::get(RUNNING_CONTAINERS);
        let body = self.send("container ls", request).await?;
        let fact = self.polled.task_volumes.parse(body, |body| {
            let containers = parse_list("container ls", body)?;
            let containers = containers.iter().map(ListedContainerView);
            let tasks = containers.filter_map(|container| {
                let service = container.find_label(SERVICE_ID_LABEL)?;
                let has_volume = container.mounts().any(|mount| mount.kind() == "volume");
                Some((service, container.image(), has_volume))
            });
            Ok(task_volumes_fact(tasks))
        })?;
        Ok(BTreeMap::clone(&fact))
    }

    /// Returns `false` if somebody else has changed or removed the service since the change was planned.
    pub(super) async fn write_temporary_replicas(
        &self,
        change: &TemporaryReplicas,
    ) -> Result<bool, EngineError> {
        let Some(found) = self.inspect_raw(&change.service).await? else {
            return Ok(false);
        };
        let scaled = |spec: &Spec| with_replicas(spec, change.replicas);
        if change.reason == FailoverReason::HalfWay {
            let passing = found.label(PASSING);
            return self.complete(&change.service, passing, scaled).await;
        }
        if found.version() != change.version {
            return Ok(false);
        }
        let Some(before) = version_before(&found, change.replicas) else {
            return self.write_over(&found, "", &scaled(found.spec())).await;
        };
        let written = self.write_over(&found, PREVIOUS_LOGIN, &before).await?;
        let passing = before.label(PASSING);
        Ok(written && self.complete(&change.service, passing, scaled).await?)
    }

    /// The second update of a change: returns from the previous specification, whose label is `passing`.
    pub(super) async fn complete(
        &self,
        service: &str,
        passing: &str,
        changed: impl Fn(&Spec) -> Spec,
    ) -> Result<bool, EngineError> {
        for _ in 0..TRIES {
            let found = self.inspect_raw(service).await?.unwrap_or_default();
            if !found.is_half_way() || found.label(PASSING) != passing {
                break;
            }
            let wanted = changed(found.previous_spec());
            if self.write_over(&found, PREVIOUS_LOGIN, &wanted).await? {
                return Ok(true);
            }
        }
        tracing::debug!(service, "did not write the second update of a failover");
        Ok(false)
    }

    /// Tries the second update on behalf of a failover. The first update has recorded the replicas that stay, and
    /// the failover's next round adds any others.
    pub(super) async fn finish_half_way(&self, found: &Service) -> Result<bool, EngineError> {
        let wanted = match Replicas::of_spec(found.spec()) {
            Some(replicas) => with_replicas(found.previous_spec(), replicas),
            None => found.previous_spec().clone(),
        };
        self.write_over(found, PREVIOUS_LOGIN, &wanted).await
    }

    /// Returns `false` if the service no longer has the version of `found`.
    pub(super) async fn write_over(
        &self,
        found: &Service,
        query: &str,
        spec: &Spec,
    ) -> Result<bool, EngineError> {
        match self.post(ACT, &update_path(found, query), spec).await {
            Err(error) if error.is_outdated() => Ok(false),
            written => written.map(|_| true),
        }
    }

    /// `None`: the service was removed.
    async fn inspect_raw(&self, id: &str) -> Result<Option<Service>, EngineError> {
        EngineError::optional(self.inspect_service(id).await)
    }
}

/// The replicated services in Docker's raw list, each with the time of its last change.
#[derive(Default)]
pub(super) struct ReplicatedServices(Vec<(ReplicatedService, Value)>);

impl ReplicatedServices {
    pub(super) fn read(services: &[Service]) -> Self {
        let read = |service: &Service| {
            let read = ReplicatedService::read(service, false)?;
            Some((read, service["UpdatedAt"].clone()))
        };
        Self(services.iter().filter_map(read).collect())
    }

    /// Returns the services as of now. A service becomes quiet with time, although its listing does not change.
    pub(super) fn current(&self) -> Vec<ReplicatedService> {
        let services = self.0.iter().map(|(service, updated)| {
            let mut service = service.clone();
            service.quiet = is_old(updated);
            service.is_recent = clock::unix_millis().abs_diff(unix_millis(updated)) < STARTS_WITHIN;
            service
        });
        services.collect()
    }
}

pub(super) fn is_old(timestamp: &Value) -> bool {
    let at = unix_millis(timestamp);
    at > UnixMillis::ZERO && clock::unix_millis() - at > ACTS_WITHIN
}

fn set(spec: &mut Spec, replicas: Replicas) {
    spec.set_replicas(replicas.all());
    if replicas.stand_ins > 0 {
        spec.set_label(TEMPORARY_REPLICAS, replicas.label());
    } else {
        spec.remove_label(TEMPORARY_REPLICAS);
    }
}

fn with_replicas(spec: &Spec, replicas: Replicas) -> Spec {
    let mut spec = spec.clone();
    set(&mut spec, replicas);
    // A rollback leaves this label behind.
    spec.remove_label(PASSING);
    spec
}

/// Removes the temporary replicas from a specification, which leaves what the operator has asked for.
pub(super) fn as_asked(spec: &mut Spec) {
    if spec.has_label(TEMPORARY_REPLICAS)
        && let Some(replicas) = Replicas::of_spec(spec)
    {
        set(spec, Replicas::read(replicas.asked, None));
    }
}

/// The previous specification, changed so that the service can pass through it without harm: new tasks come
/// first, and are gone before they start. `None`: there is none, or passing through it would close a port.
fn version_before(found: &Service, wanted: Replicas) -> Option<Spec> {
    let now = found.spec();
    let mut before = found.previous_spec().clone();
    let is_other = before.is_object() && before.template() != now.template();
    let on_host = now.ports().any(PortView::is_host_mode);
    if !is_other || before.endpoint() != now.endpoint() || on_host {
        return None;
    }
    // No task of the previous version is added, and no replica that stays is removed.
    let stand_ins = Replicas::of_service(found)?.stand_ins.min(wanted.stand_ins);
    before.set_mode(now.mode().clone());
    set(
        &mut before,
        Replicas {
            stand_ins,
            ..wanted
        },
    );
    before.set_update_order("start-first");
    let version = found.version();
    before.set_label(PASSING, version.to_string());
    Some(before)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use std::sync::{Arc, Mutex};

    use axum::http::StatusCode;

    use super::*;
    use crate::docker::test_engine;

    fn spec(image: &str, port: u16) -> Spec {
        Spec(json!({
            "Labels": { TEMPORARY_REPLICAS: "2+1" },
            "Mode": { "Replicated": { "Replicas": 3 } },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
            "EndpointSpec": { "Ports": [{ "PublishedPort": port }] },
        }))
    }

    fn service(previous: &Value) -> Service {
        Service(
            json!({ "ID": "w", "Version": { "Index": 7 }, "Spec": spec("b", 80), "PreviousSpec": previous }),
        )
    }

    fn two_and(stand_ins: u64) -> Replicas {
        Replicas {
            asked: 2,
            stand_ins,
        }
    }

    #[test]
    fn the_version_before_is_passed_through_only_without_harm() {
        for (wanted, meanwhile) in [(0, 0), (2, 1)] {
            let before = version_before(&service(&spec("a", 80)), two_and(wanted)).unwrap();
            assert_eq!(before["UpdateConfig"]["Order"], "start-first");
            assert_eq!(before["Labels"][PASSING], "7");
            assert_eq!(Replicas::of_spec(&before), Some(two_and(meanwhile)));
        }
        for other in [spec("b", 80), spec("a", 81), Spec::default()] {
            assert_eq!(version_before(&service(&other), two_and(0)), None);
        }
    }

    #[test]
    fn a_specification_without_temporary_replicas_keeps_its_task_template() {
        let mut asked = spec("b", 80);
        as_asked(&mut asked);
        assert_eq!(Replicas::of_spec(&asked), Some(two_and(0)));
        assert_eq!(asked["Labels"], json!({}));
        assert_eq!(asked["TaskTemplate"], spec("b", 80)["TaskTemplate"]);
        let mut rolled_back = spec("b", 80);
        rolled_back["Labels"][PASSING] = json!("7");
        assert_eq!(with_replicas(&rolled_back, two_and(0)), asked);
    }

    #[tokio::test]
    async fn a_change_is_dropped_if_the_service_has_changed_since_it_was_planned() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        let updates = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&updates);
        test_engine::serve(&socket, move |request| match request.uri().path() {
            "/services/w" => (StatusCode::OK, service(&Value::Null).0),
            "/services/w/update" => {
                *counted.lock().unwrap() += 1;
                (StatusCode::OK, json!({}))
            }
            _ => (StatusCode::NOT_FOUND, json!({})),
        });
        let engine = LocalEngine::new(&socket);
        for (id, version, reason, is_written) in [
            ("w", 6, FailoverReason::NoLongerNeeded, false),
            ("removed", 7, FailoverReason::NoLongerNeeded, false),
            ("w", 7, FailoverReason::HalfWay, false),
            ("w", 7, FailoverReason::NoLongerNeeded, true),
        ] {
            let change = TemporaryReplicas {
                service: id.into(),
                name: "web".into(),
                version,
                replicas: two_and(0),
                reason,
            };
            let written = engine.write_temporary_replicas(&change).await.unwrap();
            assert_eq!(written, is_written);
            assert_eq!(*updates.lock().unwrap(), u8::from(is_written));
        }
    }
}
