//! The JSON fields of tokens for teams, the web UI's host name, risks and the pins of stack files.

use anyhow::Result;

use super::super::server::Server;
use super::answers::Answers;
use super::released;

const REQUESTS: [&str; 5] = [
    "GET /v1/swarmer/entry",
    "GET /v1/swarmer/swarm/change-check/depot_db?replicas=2",
    "GET /v1/swarmer/tokens?all",
    "GET /v1/swarmer/volumes/depot_queue.spool",
    "PUT /v1/swarmer/images-prune?keep=1&step=0",
];
/// Commands that run with `--json`.
const COMMANDS: [&str; 3] = [
    "deploy risky.yml --name depot --dry-run",
    "proxy ui ui.example.com --allow 10.77.0.0/24",
    "token create maintainer --stack depot,wiki --expires 1d",
];
/// The database gets another volume, which is a risk and a new pin.
const WRITE_RISKY_FILE: &str = "sed 's/\"db:/\"new:/; s/^  db: {}/  new: {}/' depot.yml >risky.yml";

pub(in super::super) fn check(server: &Server) -> Result<()> {
    server.sh(WRITE_RISKY_FILE)?;
    let mut answers = Answers::of(server);
    answers.requests(&REQUESTS)?;
    answers.commands(".", &COMMANDS)?;
    released::check(&[("answers-with-teams.txt", &answers.fields)]);
    Ok(())
}
