//! The JSON fields of the requests and commands that 0.5.0 added.

use anyhow::Result;
use serde_json::Value;

use super::super::fields::add_fields;
use super::super::released::{self, Offers};
use super::super::server::Server;

const REQUESTS: [&str; 5] = [
    "GET /v1/swarmer/backup-retention",
    "GET /v1/swarmer/entry-zone",
    "GET /v1/swarmer/projects/blog-pr-7",
    "GET /v1/swarmer/variables/blog-pr-7",
    "POST /v1/swarmer/variables-export/blog-pr-7",
];
/// Commands that run with `--json`.
const COMMANDS: [&str; 4] = [
    "backup retention",
    "env ls --name blog-pr-7",
    "env export --name blog-pr-7",
    "proxy zone",
];

pub(super) fn check(server: &Server) -> Result<()> {
    let mut answers = Offers::default();
    let mut record = |name: &str, json: Value| add_fields(&format!("{name} "), &json, &mut answers);
    for request in REQUESTS {
        record(request, server.request(request, "")?);
    }
    for command in COMMANDS {
        record(&format!("swarmer --json {command}"), server.json(command)?);
    }
    released::check(&[("answers-with-variables.txt", &answers)]);
    Ok(())
}
