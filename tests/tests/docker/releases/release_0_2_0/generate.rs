//! Generates the stored data in `tests/fixtures/v0.2.0` with the program of that release, and so with the command
//! names that it had.

use std::fs;

use anyhow::{Result, ensure};
use harness::pebble;
use harness::phases::Phases;
use harness::process::run;

use super::{FIXTURE, VOLUME};

/// The responses that today's program must repeat.
const ROUTES: [&str; 8] = [
    "GET /v1/swarmer/stacks/",
    "GET /v1/swarmer/stacks/shop",
    "GET /v1/swarmer/entry",
    "GET /v1/swarmer/certificates/",
    "GET /v1/swarmer/volumes/shop_db",
    "GET /v1/swarmer/volumes-key/shop_db",
    "GET /v1/swarmer/upgrade/roll",
    "GET /v1/swarmer/upgrade/settings",
];
const UPLOAD_CERTIFICATE: &str = "
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=own.example.com \
    -addext subjectAltName=DNS:own.example.com -addext basicConstraints=CA:FALSE -keyout own.key -out own.pem
swarmer certificate put own.pem own.key";

#[test]
#[ignore = "rewrites tests/fixtures/v0.2.0: see the README there"]
fn fixture_of_release_0_2_0() -> Result<()> {
    let phases = Phases::of("release 0.2.0 stores data");
    let server = FIXTURE.start_release(1)?;
    let cluster = &server.cluster;

    phases.phase("two deploys, an ACME certificate and an uploaded certificate");
    server.sh(&format!("swarmer entry on --ca {}", pebble::DIRECTORY))?;
    server.sh(UPLOAD_CERTIFICATE)?;
    fs::copy(FIXTURE.path("shop.yml"), cluster.folder().join("shop.yml"))?;
    for release in [1, 2] {
        server.sh(&format!(
            "echo motto-{release} >motto.txt; echo secret >password.txt
             RELEASE={release} swarmer deploy shop.yml --timeout 2m"
        ))?;
        let page = format!("release {release} motto-{release} secret");
        server.serves("shop.example.com", server.pebble.root(), &page)?;
        server.wait("the deploy is recorded as running", || {
            let history = server.json("stack history shop")?;
            ensure!(history[0]["state"] == "running", "{history}");
            Ok(())
        })?;
    }

    phases.phase("two backups, and newer data in the volume");
    server.sh(&format!(
        "echo first backup >{VOLUME}/rows; chown 70:71 {VOLUME}/rows; chmod 640 {VOLUME}/rows
         swarmer volume copy shop_db
         echo second backup >{VOLUME}/rows; swarmer volume copy shop_db
         swarmer volume copy shop_db --every off
         echo not backed up >{VOLUME}/rows; touch {VOLUME}/newer"
    ))?;

    phases.phase("an upgrade replaces the worker, which then leaves");
    crate::docker::upgrade::replace_machines(cluster)?;
    server.sh("swarmer upgrade finish")?;
    run(&mut cluster.node("w1").swarmer_as_root(&["leave", "--yes"])?)?;
    server.wait("only the server is left", || {
        ensure!(server.node().members()? == ["s1"]);
        ensure!(server.sh("docker node ls -q")?.lines().count() == 1);
        Ok(())
    })?;
    fs::copy(server.pebble.root(), cluster.folder().join("acme-root.pem"))?;
    FIXTURE.save(&server, &ROUTES)
}
