//! Failover: sets the number of a service's temporary replicas. Swarm keeps one previous specification,
//! the target of `docker service rollback`. To preserve it, the service gets it back for some milliseconds.

use bollard::models::{MountType, Service, ServiceUpdateStatusStateEnum};
use serde_json::{Value, json};

use super::error::EngineError;
use super::local::LocalEngine;
use super::read;
use super::sequence::Outdated as _;
use super::specs::update_path;
use swarmer_core::plan::docker::json::items;
use swarmer_core::plan::swarm::{Movable, Replicas, TEMPORARY_REPLICAS, TemporaryReplicas};
use swarmer_runtime::http_client::escape_path;

/// A label of the version before.
const PASSING: &str = "swarmer:passing";
/// Swarm writes to a service that is being updated, and refuses whoever has read it earlier.
const TRIES: usize = 50;
const ACT: &str = "service scale";

impl LocalEngine {
    pub(super) async fn write_temporary_replicas(
        &self,
        to: &TemporaryReplicas,
    ) -> Result<(), EngineError> {
        let path = format!("/services/{}", escape_path(&to.service));
        let found = self.get(ACT, &path).await?;
        let mut wanted = match to.half_way {
            true => found["PreviousSpec"].clone(),
            false => found["Spec"].clone(),
        };
        let now = replicas(&wanted);
        let stand_ins = to.count;
        set(&mut wanted, Replicas { stand_ins, ..now });
        if !to.half_way {
            let Some(before) = version_before(&found) else {
                return self.update_spec(&found, &wanted).await;
            };
            let path = update_path(&found, "&registryAuthFrom=previous-spec");
            self.post(ACT, &path, &before).await?;
        }
        let mut refused = None;
        for _ in 0..TRIES {
            let found = self.get(ACT, &path).await?;
            // Somebody has changed it meanwhile.
            if found["Spec"]["Labels"][PASSING].is_null() {
                return Ok(());
            }
            let path = update_path(&found, "&registryAuthFrom=previous-spec");
            match self.post(ACT, &path, &wanted).await {
                Err(error) if error.is_outdated() => refused = Some(error.reason()),
                done => return done.map(drop),
            }
        }
        Err(EngineError::Api {
            act: ACT,
            status: 500,
            message: refused.unwrap_or_default(),
        })
    }
}

fn replicas(spec: &Value) -> Replicas {
    let all = spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1);
    Replicas::read(all, spec["Labels"][TEMPORARY_REPLICAS].as_str())
}

/// The replica count without temporary replicas.
fn requested(spec: &Value) -> Replicas {
    Replicas {
        stand_ins: 0,
        ..replicas(spec)
    }
}

fn set(spec: &mut Value, replicas: Replicas) {
    spec["Mode"]["Replicated"]["Replicas"] = json!(replicas.all());
    if replicas.stand_ins > 0 {
        spec["Labels"][TEMPORARY_REPLICAS] = json!(replicas.label());
    } else if let Some(labels) = spec["Labels"].as_object_mut() {
        labels.remove(TEMPORARY_REPLICAS);
    }
}

/// The specification without stand-ins, as whoever runs the service has asked for it.
pub(super) fn as_asked(spec: &mut Value) {
    if spec["Labels"][TEMPORARY_REPLICAS].is_string() {
        set(spec, requested(spec));
    }
}

/// `None`: it is not replicated.
pub(super) fn replicas_of(service: &Service) -> Option<Replicas> {
    let spec = service.spec.as_ref()?;
    let all = spec.mode.as_ref()?.replicated.as_ref()?.replicas?;
    let label = spec
        .labels
        .as_ref()
        .and_then(|all| all.get(TEMPORARY_REPLICAS));
    let all = u64::try_from(all).ok()?;
    Some(Replicas::read(all, label.map(String::as_str)))
}

/// The version before the present one, as the service can pass through it without harm: new tasks come first,
/// and are gone before they start. `None`: there is none, or passing through it would close a port.
fn version_before(found: &Value) -> Option<Value> {
    let (now, mut before) = (&found["Spec"], found["PreviousSpec"].clone());
    let is_other = before.is_object() && before["TaskTemplate"] != now["TaskTemplate"];
    let has_same = |key: &str| before[key] == now[key];
    let on_host = items(&now["EndpointSpec"]["Ports"]).any(|port| port["PublishMode"] == "host");
    if !is_other || !has_same("EndpointSpec") || on_host {
        return None;
    }
    before["Mode"] = now["Mode"].clone();
    // Whoever rolls back gets no stand-ins with it.
    set(&mut before, requested(now));
    before["UpdateConfig"]["Order"] = json!("start-first");
    before["Labels"][PASSING] = json!("");
    Some(before)
}

/// `None`: it keeps data, belongs to one node, or ends by itself.
pub(super) fn movable(service: &Service) -> Option<Movable> {
    let replicas = replicas_of(service)?;
    let spec = service.spec.as_ref()?;
    let task = spec.task_template.as_ref()?;
    let container = task.container_spec.as_ref()?;
    let mut mounts = container.mounts.iter().flatten();
    let keeps_data = mounts.any(|mount| {
        let is_written = mount.read_only != Some(true);
        mount.typ == Some(MountType::VOLUME) || mount.typ == Some(MountType::BIND) && is_written
    });
    let placement = task.placement.as_ref();
    let constraints = placement.and_then(|placement| placement.constraints.as_ref());
    let mut constraints = constraints.into_iter().flatten();
    let of_one_node = constraints.any(|one| {
        let key = one.split("==").next().unwrap_or_default().trim();
        one.contains("==") && ["node.id", "node.hostname"].contains(&key)
    });
    if keeps_data || of_one_node || read::runs_once(spec) {
        return None;
    }
    let update = service
        .update_status
        .as_ref()
        .and_then(|update| update.state);
    let settled = matches!(
        update,
        None | Some(
            ServiceUpdateStatusStateEnum::COMPLETED
                | ServiceUpdateStatusStateEnum::ROLLBACK_COMPLETED
        )
    );
    let labels = spec.labels.as_ref();
    Some(Movable {
        id: service.id.clone()?,
        replicas,
        settled,
        passing: labels.is_some_and(|labels| labels.contains_key(PASSING)),
        surplus: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_before_is_passed_through_only_without_harm() {
        let spec = |image: &str, port: u16| {
            json!({
                "Labels": { TEMPORARY_REPLICAS: "2+1" },
                "Mode": { "Replicated": { "Replicas": 3 } },
                "TaskTemplate": { "ContainerSpec": { "Image": image } },
                "EndpointSpec": { "Ports": [{ "PublishedPort": port }] },
            })
        };
        let found = |before: Value| json!({ "Spec": spec("b", 80), "PreviousSpec": before });
        let before = version_before(&found(spec("a", 80))).unwrap();
        assert_eq!(before["UpdateConfig"]["Order"], "start-first");
        assert_eq!(before["Labels"], json!({ PASSING: "" }));
        assert_eq!(replicas(&before).asked, 2);
        let mut asked = spec("b", 80);
        as_asked(&mut asked);
        assert_eq!((replicas(&asked).all(), &asked["Labels"]), (2, &json!({})));
        for other in [spec("b", 80), spec("a", 81), Value::Null] {
            assert_eq!(version_before(&found(other)), None);
        }
    }

    #[test]
    fn services_that_keep_data_or_belong_to_a_node_have_no_stand_ins() {
        let service = |change: fn(&mut Value)| {
            let mut service = json!({
                "ID": "i",
                "Spec": {
                    "Mode": { "Replicated": { "Replicas": 2 } },
                    "TaskTemplate": { "ContainerSpec": {}, "Placement": {}, "RestartPolicy": {} },
                },
            });
            change(&mut service["Spec"]["TaskTemplate"]);
            movable(&serde_json::from_value(service).unwrap())
        };
        assert_eq!(service(|_| {}).unwrap().replicas.asked, 2);
        let changes: [fn(&mut Value); 4] = [
            |task| task["ContainerSpec"]["Mounts"] = json!([{ "Type": "volume", "Source": "d" }]),
            |task| task["ContainerSpec"]["Mounts"] = json!([{ "Type": "bind", "Source": "/d" }]),
            |task| task["Placement"]["Constraints"] = json!(["node.hostname == w1"]),
            |task| task["RestartPolicy"]["Condition"] = json!("none"),
        ];
        assert!(changes.into_iter().all(|change| service(change).is_none()));
        let socket = |task: &mut Value| {
            let mount =
                json!({ "Type": "bind", "Source": "/var/run/docker.sock", "ReadOnly": true });
            task["ContainerSpec"]["Mounts"] = json!([mount]);
        };
        assert!(service(socket).is_some());
    }
}
