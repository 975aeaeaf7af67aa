//! Generates the stored data in `tests/fixtures/v0.6.0` with the program of that release.

use anyhow::Result;
use harness::phases::Phases;

use super::{FIXTURE, only_the_labelled_service_writes, runs_with};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 5] = [
    "GET /v1/kv/leader",
    "GET /v1/swarmer/stacks/polls",
    "GET /v1/swarmer/projects/polls",
    "GET /v1/swarmer/variables/polls?undeployed",
    "GET /v1/swarmer/variable-history/polls",
];
/// Revisions 2 to 7, of which the first two are deployed.
const CHANGE_VARIABLES: &str = "cd polls
    swarmer env set MODE=second --rollback-on-failure
    swarmer env set KEY=rotated
    swarmer env forget KEY --yes
    swarmer env set EXTRA=1 --no-deploy
    swarmer env rm EXTRA --no-deploy
    swarmer env undo --no-deploy --yes
    swarmer env set EXTRA=2 --no-deploy";

#[test]
#[ignore = "rewrites tests/fixtures/v0.6.0: see the README there"]
fn fixture_of_release_0_6_0() -> Result<()> {
    let phases = Phases::of("release 0.6.0 stores data");
    let server = FIXTURE.start_release(0)?;

    phases.phase("a service with the label swarmer.api");
    server.sh(&format!(
        "cp -r '{}' .; cd polls
         swarmer env set MODE=first KEY=leaked
         swarmer up --strict --timeout 2m",
        FIXTURE.path("polls").display()
    ))?;
    only_the_labelled_service_writes(&server, "before")?;

    phases.phase("the history of variables");
    server.sh(CHANGE_VARIABLES)?;
    runs_with(&server, "second", "rotated")?;
    FIXTURE.save(&server, &REQUESTS)
}
