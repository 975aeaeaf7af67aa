//! The JSON fields of the requests, commands and webhook messages that 0.3.0 added.

use anyhow::Result;
use serde_json::Value;

use super::super::fields::add_fields;
use super::super::released::{self, Offers};
use super::super::server::Server;

/// Requests without a body, in the order in which they are sent.
const REQUESTS: [&str; 18] = [
    "GET /v1/swarmer/alerts",
    "PUT /v1/swarmer/alerts/test/ops",
    "GET /v1/swarmer/audit",
    "GET /v1/swarmer/backup",
    "GET /v1/swarmer/backup-key",
    "GET /v1/swarmer/jobs/",
    "GET /v1/swarmer/jobs/notes_report",
    "GET /v1/swarmer/jobs-log/notes_report",
    "GET /v1/swarmer/network",
    "GET /v1/swarmer/projects/notes",
    "GET /v1/swarmer/projects-nodes",
    "GET /v1/swarmer/recovery/losses",
    "GET /v1/swarmer/swarm/tasks/notes_web",
    "GET /v1/swarmer/tokens?all",
    "GET /v1/swarmer/upgrade/boot",
    "GET /v1/swarmer/volumes-pin/notes_data",
    "GET /v1/swarmer/volumes-undo/notes_data",
    "GET /v1/swarmer/whoami",
];
/// Commands that run with `--json` in the project's directory, in this order. The last ones remove what the others
/// need.
const COMMANDS: [&str; 20] = [
    "alert ls",
    "alert test ops",
    "alert mute --for 1m",
    "audit",
    "backup ls",
    "backup key",
    "backup verify",
    "job ls",
    "job history report",
    "job logs report",
    "proxy",
    "ps",
    "ps notes_web",
    "swarm encryption",
    "token create deployer --stack notes --expires 1d",
    "up --dry-run",
    "volume restore notes_data --as notes_copy --yes",
    "alert rm late",
    "backup off --yes",
    "down --volumes --yes",
];

pub(super) fn check(server: &Server, webhook_messages: &[Value]) -> Result<()> {
    let mut answers = Offers::default();
    let mut record = |name: &str, json: &Value| add_fields(&format!("{name} "), json, &mut answers);
    for message in webhook_messages {
        record("webhook", message);
    }
    for request in REQUESTS {
        record(request, &server.request(request, "")?);
    }
    for command in COMMANDS {
        let command = format!("swarmer --json {command}");
        let printed = server.sh(&format!("cd notes; {command}"))?;
        for json in serde_json::Deserializer::from_str(&printed).into_iter() {
            record(&command, &json?);
        }
    }
    released::check(&[("answers-with-projects.txt", &answers)]);
    Ok(())
}
