//! The Compose files of the benchmark.

use serde_json::{Value, json};

/// BusyBox, in the cluster's registry.
pub(super) const IMAGE: &str = "registry.service.dev.test:5000/bench:1";
/// The stacks share the services equally, so ten times the services make each stack ten times as large.
pub(super) const STACKS: [&str; 5] = ["shop", "blog", "wiki", "chat", "mail"];
/// A volume that exists at every size.
pub(super) const FIRST_VOLUME: &str = "shop_data1";

/// Returns a stack with `count` services of one task each. Every second service has a pinned volume, and every
/// fourth is behind the proxy. A new `revision` updates all services without restarting their tasks.
pub(super) fn applications(stack: &str, count: usize, revision: usize) -> Value {
    let mut file = json!({ "services": {}, "volumes": {} });
    for number in 0..count {
        let mut service = json!({
            "image": IMAGE,
            "command": ["httpd", "-f", "-p", "8080", "-h", "/www"],
            "stop_signal": "SIGKILL",
            "environment": { "LOG_LEVEL": "info", "DATABASE_HOST": "app1" },
            "deploy": { "labels": { "revision": revision.to_string() } },
        });
        let deploy = &mut service["deploy"];
        if number % 4 == 0 {
            deploy["labels"]["swarmer.host"] = json!(format!("app{number}.{stack}.example.com"));
            deploy["labels"]["swarmer.port"] = json!("8080");
        }
        if number % 2 == 1 {
            let volume = format!("data{number}");
            let pin = format!("node.labels.volume.{stack}_{volume} == here");
            deploy["placement"] = json!({ "constraints": [pin] });
            service["volumes"] = json!([format!("{volume}:/data")]);
            file["volumes"][volume] = json!({});
        }
        file["services"][format!("app{number}")] = service;
    }
    file
}

/// Returns a stack with a scheduled job, which keeps the scheduler polling but is not due during the benchmark.
pub(super) fn scheduled_job() -> Value {
    json!({ "services": { "report": {
        "image": IMAGE,
        "command": ["true"],
        "deploy": { "labels": { "swarmer.cron": "@yearly" } },
    }}})
}
