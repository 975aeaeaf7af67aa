//! A Docker Engine that manages a Swarm with the service `web`, and does whatever it is asked.

use axum::extract::Request;
use axum::http::StatusCode;
use serde_json::{Value, json};

pub(super) fn answer(request: &Request) -> (StatusCode, Value) {
    let web = json!({
        "ID": "w",
        "Version": { "Index": 1 },
        "Spec": {
            "Name": "web",
            "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "ContainerSpec": { "Image": "nginx:1" } },
        },
    });
    let path = request.uri().path();
    let answer = match (request.method().as_str(), path.rsplit('/').next()) {
        ("GET", Some("services")) => json!([web]),
        ("GET", Some("web")) => web,
        ("GET", Some("tasks" | "nodes" | "networks" | "configs" | "secrets")) => json!([]),
        ("POST", Some("create")) => json!({ "ID": "n" }),
        ("DELETE", _) => Value::Null,
        _ => json!({}),
    };
    (StatusCode::OK, answer)
}
