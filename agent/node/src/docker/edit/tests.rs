use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::json;
use swarmer_plan::operations::change_check::ServiceChange;
use swarmer_plan::risks::Accepted;
use swarmer_plan::spec::replicas::PASSING;
use swarmer_plan::storage::StorageFacts;

use super::*;
use crate::docker::{Outdated as _, test_engine};

/// A Swarm with one service or node.
struct Swarm {
    engine: LocalEngine,
    /// The query and the specification of each accepted update.
    writes: Arc<Mutex<Vec<(String, Value)>>>,
    _directory: tempfile::TempDir,
}

/// `after_write` changes the object after each update, as another client would.
fn swarm(object: Value, after_write: fn(&mut Value)) -> Swarm {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let writes = Arc::new(Mutex::new(Vec::new()));
    let object = Arc::new(Mutex::new(object));
    let log = Arc::clone(&writes);
    test_engine::serve_text(&socket, move |request| {
        let mut object = object.lock();
        if request.method() != "POST" {
            return (StatusCode::OK, object.to_string());
        }
        let version = object["Version"]["Index"].as_u64().unwrap();
        let query = request.uri().query().unwrap();
        let Some(query) = query.strip_prefix(&format!("version={version}")) else {
            return (StatusCode::BAD_REQUEST, "update out of sequence".into());
        };
        let spec: Value = serde_json::from_slice(request.body()).unwrap();
        log.lock().push((query.to_owned(), spec.clone()));
        object["PreviousSpec"] = std::mem::replace(&mut object["Spec"], spec);
        object["Version"]["Index"] = json!(version + 1);
        after_write(&mut object);
        (StatusCode::OK, String::new())
    });
    Swarm {
        engine: LocalEngine::new(&socket),
        writes,
        _directory: directory,
    }
}

fn spec(image: &str, replicas: u64) -> Value {
    json!({
        "Labels": {},
        "Mode": { "Replicated": { "Replicas": replicas } },
        "TaskTemplate": { "ContainerSpec": { "Image": image } },
    })
}

fn half_way() -> Value {
    let mut old = spec("shop:1", 2);
    old["Labels"][PASSING] = json!("1");
    json!({ "ID": "w", "Version": { "Index": 2 }, "Spec": old, "PreviousSpec": spec("shop:2", 2) })
}

fn second_update() -> (String, Value) {
    ("&registryAuthFrom=previous-spec".into(), spec("shop:2", 2))
}

#[tokio::test]
async fn a_change_during_a_failover_applies_to_the_current_release() {
    let mut restarted = spec("shop:2", 2);
    restarted["TaskTemplate"]["ForceUpdate"] = json!(1);
    for (change, query, expected) in [
        (ServiceChange::Replicas(5), "", spec("shop:2", 5)),
        (ServiceChange::Replicas(2), "", spec("shop:2", 2)),
        (ServiceChange::Restart, "", restarted),
        (ServiceChange::Image("shop:3".into()), "", spec("shop:3", 2)),
        (
            ServiceChange::RollBack,
            "&rollback=previous",
            spec("shop:2", 2),
        ),
    ] {
        let swarm = swarm(half_way(), |_| {});
        let plan = ServicePlan::new(&Service(half_way()), &change, &StorageFacts::default());
        let plan = Accepted::default().admit(plan).unwrap();
        swarm
            .engine
            .change_service(&plan, &Writers::default())
            .await
            .unwrap();
        assert_eq!(
            *swarm.writes.lock(),
            [second_update(), (query.into(), expected)]
        );
    }
}

#[tokio::test]
async fn a_decision_about_a_half_way_service_is_outdated() {
    let swarm = swarm(half_way(), |_| {});
    let listed = half_way();
    let listed = Service(listed);
    let written = swarm.engine.update_listed(&listed, listed.spec()).await;
    assert!(written.unwrap_err().is_outdated());
    assert_eq!(*swarm.writes.lock(), [second_update()]);
}

#[tokio::test]
async fn a_volumes_failover_keeps_a_drain_and_a_pause() {
    let nothing: fn(&mut Value) = |_| {};
    let drain: fn(&mut Value) = |node| node["Spec"]["Availability"] = json!("drain");
    for (before, meanwhile, expected) in [
        ("pause", nothing, json!(["active", "pause"])),
        ("drain", nothing, json!([])),
        ("pause", drain, json!(["active"])),
        ("active", nothing, json!([])),
    ] {
        let node =
            json!({ "ID": "n", "Version": { "Index": 1 }, "Spec": { "Availability": before } });
        let swarm = swarm(node, meanwhile);
        swarm.engine.enforce_constraints("n").await.unwrap();
        let writes = swarm.writes.lock();
        let written = writes.iter().map(|(_, spec)| spec["Availability"].clone());
        assert_eq!(Value::from_iter(written), expected, "{before}");
    }
}
