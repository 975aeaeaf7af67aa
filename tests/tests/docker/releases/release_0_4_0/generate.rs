//! Generates the stored project in `tests/fixtures/v0.4.0` with the program of that release.

use anyhow::Result;
use harness::phases::Phases;
use harness::process::Process;

use super::{FIXTURE, PAGE, ROWS, UP, VISITS, check_out_project, graphs_show_visits, serves_wiki};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 5] = [
    "GET /v1/swarmer/stacks/wiki",
    "GET /v1/swarmer/projects/wiki",
    "GET /v1/swarmer/volumes/wiki_data",
    "GET /v1/swarmer/jobs/wiki_digest",
    "GET /v1/swarmer/images/",
];
const REGISTRY: &str = "
echo '{ version: 0.1, storage: { inmemory: {} }, http: { addr: \"localhost:5443\" } }' >registry.yml
exec docker-registry serve registry.yml";
const IMAGE: &str = "localhost:5443/wiki:1";

#[test]
#[ignore = "rewrites tests/fixtures/v0.4.0: see the README there"]
fn fixture_of_release_0_4_0() -> Result<()> {
    let phases = Phases::of("release 0.4.0 stores data");
    let server = FIXTURE.start_release(0)?;

    phases.phase("a project with an image from an outside registry");
    let log = server.cluster.folder().join("outside.log");
    let _registry = Process::spawn("registry", server.shell(REGISTRY), &log)?;
    server.sh(&format!(
        "mkdir www; echo {PAGE} >www/index.html; tar -c www | docker import - {IMAGE}"
    ))?;
    server.wait("the image is pushed", || {
        server.sh(&format!("docker push --quiet {IMAGE}; docker rmi {IMAGE}"))
    })?;
    check_out_project(&server)?;
    server.sh(&format!(
        "{UP} --host web=shop.example.com --ca cluster --yes"
    ))?;

    phases.phase("a paused job, a stopped service, a backup and visits");
    server.sh(&format!(
        "cd wiki; swarmer job pause digest; swarmer stop indexer --yes
         echo backed up >{ROWS}; swarmer volume backup --stack wiki; swarmer volume backup wiki_data --every off"
    ))?;
    (0..VISITS).try_for_each(|_| serves_wiki(&server))?;
    graphs_show_visits(&server)?;
    FIXTURE.save(&server, &REQUESTS)
}
