//! Generates the stored data in `tests/fixtures/v0.8.0` with the program of that release.

use std::fs;

use anyhow::Result;
use harness::pebble;
use harness::phases::Phases;

use super::{ACME_ROOT, FILES, FIXTURE, copy_stack_files, exec, serves_with_stored_certificates};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 8] = [
    "GET /v1/swarmer/certificates/",
    "GET /v1/swarmer/entry",
    "GET /v1/swarmer/events?subject=depot_db",
    "GET /v1/swarmer/stacks/depot",
    "GET /v1/swarmer/swarm/services/depot_uploads",
    "GET /v1/swarmer/tokens?all",
    "GET /v1/swarmer/volumes/depot_db",
    "GET /v1/swarmer/volumes/depot_queue.spool",
];
const CREATE_TOKENS: &str = "mkdir secrets
    swarmer token create maintainer --stack depot,wiki --description bob >secrets/maintainer
    swarmer token create viewer --stack depot --description eve >secrets/viewer
    swarmer token create operator --expires 36500d --description ann >secrets/operator
    swarmer token create operator --expires 1h --description guest >secrets/expired";
const UPLOAD_CERTIFICATE: &str = "
    openssl req -x509 -newkey rsa:2048 -nodes -days 7300 -subj /CN=own.example.com \
        -addext subjectAltName=DNS:own.example.com -addext basicConstraints=CA:FALSE -keyout own.key -out own.pem
    swarmer certificate put own.pem own.key";
const DEPLOY: &str = "mkdir -p /var/lib/depot/uploads /var/lib/depot/archive
    swarmer deploy depot.yml --timeout 2m
    swarmer deploy archive.yml --timeout 2m
    swarmer stack rm archive --yes";
const BACK_UP: &str = "swarmer volume backup --stack depot
    swarmer volume backup depot_db --every off
    swarmer volume backup depot_queue.spool --every off";

#[test]
#[ignore = "rewrites tests/fixtures/v0.8.0: see the README there"]
fn fixture_of_release_0_8_0() -> Result<()> {
    let phases = Phases::of("release 0.8.0 stores data");
    let server = FIXTURE.start_release(0)?;

    phases.phase("tokens, certificates and the web UI's host name");
    server.sh(CREATE_TOKENS)?;
    server.sh(&format!("swarmer proxy on --ca {}", pebble::DIRECTORY))?;
    server.sh(UPLOAD_CERTIFICATE)?;
    server.sh("swarmer proxy ui ui.example.com --allow 10.77.0.0/24")?;
    let root = server.cluster.folder().join(ACME_ROOT);
    fs::copy(server.pebble.root(), root)?;

    phases.phase("stack files with volumes and host directories");
    copy_stack_files(&server)?;
    server.sh(DEPLOY)?;
    serves_with_stored_certificates(&server)?;
    for (service, file) in FILES {
        exec(&server, service, &format!("echo {service} >{file}"))?;
    }
    server.sh(BACK_UP)?;
    FIXTURE.save(&server, &REQUESTS)
}
