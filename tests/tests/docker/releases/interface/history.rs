//! The JSON fields of the history of variables, and of the start guard.

use anyhow::Result;

use super::super::server::Server;
use super::answers::Answers;
use super::released;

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

pub(in super::super) fn check(server: &Server) -> Result<()> {
    let mut answers = Answers::of(server);
    for (request, body) in REQUESTS {
        answers.request(request, body)?;
    }
    answers.commands(".", &COMMANDS)?;
    released::check(&[("answers-with-history.txt", &answers.fields)]);
    Ok(())
}
