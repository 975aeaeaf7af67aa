//! The JSON fields of the site settings, the events and published ports.

use anyhow::Result;

use super::super::server::Server;
use super::answers::Answers;
use super::released;

const REQUESTS: [&str; 3] = [
    "GET /v1/swarmer/connections",
    "GET /v1/swarmer/events?subject=printer",
    "GET /v1/swarmer/site",
];
/// Commands that run with `--json`.
const COMMANDS: [&str; 2] = ["ps", "why printer --since 1h"];

pub(in super::super) fn check(server: &Server) -> Result<()> {
    let mut answers = Answers::of(server);
    answers.requests(&REQUESTS)?;
    answers.commands(".", &COMMANDS)?;
    released::check(&[("answers-with-site.txt", &answers.fields)]);
    Ok(())
}
