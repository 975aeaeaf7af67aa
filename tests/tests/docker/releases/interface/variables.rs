//! The JSON fields of stored variables, previews, the public zone and the retention of backups.

use anyhow::Result;

use super::super::server::Server;
use super::answers::Answers;
use super::released;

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

pub(in super::super) fn check(server: &Server) -> Result<()> {
    let mut answers = Answers::of(server);
    answers.requests(&REQUESTS)?;
    answers.commands(".", &COMMANDS)?;
    released::check(&[("answers-with-variables.txt", &answers.fields)]);
    Ok(())
}
