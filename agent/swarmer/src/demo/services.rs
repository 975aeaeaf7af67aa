//! The services that a demo begins with. One of them fails somewhere, so that there is something to find.

use serde_json::{Value, json};

use super::error::DemoError;
use super::node::Node;
use swarmer_runtime::http_client::{AgentClient, Request, Target};

/// Nothing listens there.
const CLOSED: u16 = 9;
/// It works on the first node, and fails on the last.
pub(super) const FAILING: &str = "checkout";

pub(super) async fn register(nodes: &[Node]) -> Result<(), DemoError> {
    let (Some(first), Some(last)) = (nodes.first(), nodes.last()) else {
        return Ok(());
    };
    for node in nodes {
        put(node, service("web", 8080, &answers(node))).await?;
    }
    put(first, service("db", 5432, &answers(first))).await?;
    if first.name != last.name {
        put(first, service(FAILING, 8081, &answers(first))).await?;
    }
    let refused = json!({
        "Name": "payments can be reached",
        "TCP": last.at(CLOSED).to_string(),
        "Interval": "2s",
    });
    put(last, service(FAILING, 8081, &refused)).await
}

fn service(name: &str, port: u16, check: &Value) -> Value {
    json!({ "Name": name, "Port": port, "Check": check })
}

/// The node's agent stands in for the service.
fn answers(node: &Node) -> Value {
    json!({
        "Name": "HTTP health check",
        "HTTP": format!("http://{}/healthz", node.http()),
        "Interval": "5s",
        "Status": "passing",
    })
}

async fn put(node: &Node, service: Value) -> Result<(), DemoError> {
    let client = AgentClient::new(Target::Plain(node.http().to_string()));
    let request = Request::json("PUT", "/v1/agent/service/register", &service);
    let answer = client.send(request).await.map_err(std::io::Error::other);
    let answer = answer.and_then(|answer| {
        answer
            .is_success()
            .ok_or_else(|| std::io::Error::other(answer.text()))
    });
    answer.map_err(|error| DemoError::io("register a service with", &node.name, error))
}
