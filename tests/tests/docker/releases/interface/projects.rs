//! The JSON fields of projects, alerts and their webhook messages, jobs, tokens and the off-site backup.

use anyhow::Result;
use serde_json::Value;

use super::super::server::Server;
use super::answers::Answers;
use super::released;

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
    "alert mute --for 1h",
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

pub(in super::super) fn check(server: &Server, webhook_messages: &[Value]) -> Result<()> {
    let mut answers = Answers::of(server);
    for message in webhook_messages {
        answers.add("webhook", message);
    }
    answers.requests(&REQUESTS)?;
    answers.commands("notes", &COMMANDS)?;
    released::check(&[("answers-with-projects.txt", &answers.fields)]);
    Ok(())
}
