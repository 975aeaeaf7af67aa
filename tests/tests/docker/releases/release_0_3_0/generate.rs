//! Generates the stored data in `tests/fixtures/v0.3.0` with the program of that release.

use anyhow::Result;
use harness::phases::Phases;

use super::alerts::Receivers;
use super::{FIXTURE, IMAGE, REPOSITORY, VOLUME, copy_project, serves_notes};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 8] = [
    "GET /v1/swarmer/stacks/notes",
    "GET /v1/swarmer/projects/notes",
    "GET /v1/swarmer/volumes/notes_data",
    "GET /v1/swarmer/jobs/notes_report",
    "GET /v1/swarmer/alerts",
    "GET /v1/swarmer/tokens?all",
    "GET /v1/swarmer/backup-key",
    "GET /v1/swarmer/audit?match=alerts",
];
const CREATE_TOKENS: &str = r#"
mkdir secrets
create() { file=secrets/$1; shift; swarmer token create "$@" >"$file"; }
create viewer viewer --description ann --expires 36500d
create deployer deployer --stack notes --description CI
create revoked viewer --description revoked
swarmer token revoke "$(swarmer --json token ls | jq -r '.[] | select(.Description == "revoked").ID')""#;

#[test]
#[ignore = "rewrites tests/fixtures/v0.3.0: see the README there"]
fn fixture_of_release_0_3_0() -> Result<()> {
    let phases = Phases::of("release 0.3.0 stores data");
    let server = FIXTURE.start_release(0)?;
    let receivers = Receivers::start(&server.cluster)?;

    phases.phase("alert targets, tokens and an image");
    receivers.configure(&server)?;
    server.sh(CREATE_TOKENS)?;
    server.sh(&format!(
        "echo stored >text; tar -c text | docker import - {IMAGE}; docker push --quiet {IMAGE}
         swarmer kv put notes/owner ann"
    ))?;

    phases.phase("a project with a volume, and a job that fails");
    copy_project(&server)?;
    server
        .sh("cd notes; swarmer up --host web=shop.example.com --ca cluster --yes --timeout 2m")?;
    server.sh(&format!("echo backed up >{VOLUME}/rows"))?;
    serves_notes(&server, "backed up")?;
    server.sh("swarmer volume backup notes_data; swarmer volume backup notes_data --every off")?;
    receivers.save(&server)?;

    phases.phase("an off-site backup");
    server.sh(&format!(
        "swarmer backup to {REPOSITORY}; swarmer backup key >secrets/recovery-key"
    ))?;
    FIXTURE.save(&server, &REQUESTS)
}
