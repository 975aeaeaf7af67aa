//! The JSON fields of the requests and commands that 0.6.0 added.

use anyhow::Result;
use serde_json::Value;

use super::super::fields::add_fields;
use super::super::released::{self, Offers};
use super::super::server::Server;

/// Requests with their bodies.
const REQUESTS: [(&str, &str); 5] = [
    ("GET /v1/swarmer/variable-history/polls", ""),
    ("GET /v1/swarmer/variables/polls?undeployed", ""),
    (
        "PUT /v1/swarmer/variable-history/polls?undo=2&dry_run",
        "{}",
    ),
    ("DELETE /v1/swarmer/variable-history/polls?variable=KEY", ""),
    (
        "PUT /v1/swarmer/engine/task-starting",
        r#"{"check": {"task": "a", "others": []}}"#,
    ),
];
/// Commands that run with `--json`.
const COMMANDS: [&str; 4] = [
    "env history --name polls",
    "env ls --name polls",
    "env undo 2 --name polls --dry-run",
    "env forget KEY --name polls --yes",
];

pub(super) fn check(server: &Server) -> Result<()> {
    let mut answers = Offers::default();
    let mut record = |name: &str, json: Value| add_fields(&format!("{name} "), &json, &mut answers);
    for (request, body) in REQUESTS {
        record(request, server.request(request, body)?);
    }
    for command in COMMANDS {
        record(&format!("swarmer --json {command}"), server.json(command)?);
    }
    released::check(&[("answers-with-history.txt", &answers)]);
    Ok(())
}
