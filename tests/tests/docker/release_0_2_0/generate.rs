//! Generates the stored data in `tests/fixtures/v0.2.0` with the program of that release.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::lab::{Docker, Lab};
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, binary, pebble, swarm};
use serde_json::Value;

use super::server::{Server, VOLUME, fixture, machine};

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
/// Swarm's node certificates normally expire after 90 days, and an engine does not start its Swarm with an
/// expired one. These last 19 years.
const EXTEND_SWARM_CERTIFICATES: &str = "docker swarm ca --rotate --quiet --cert-expiry 166440h";
const SWARM_CERTIFICATE_LASTS: &str =
    "openssl x509 -checkend 500000000 -in /var/lib/docker/swarm/certificates/swarm-node.crt";
/// The state refers only to the newest one, and each takes 400 kB.
const REMOVE_OLD_SWARM_BACKUPS: &str =
    "cd /var/lib/swarmer/swarm-copies; ls -t | tail -n +2 | xargs -r rm";
const UPLOAD_CERTIFICATE: &str = "
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=own.example.com \
    -addext subjectAltName=DNS:own.example.com -addext basicConstraints=CA:FALSE -keyout own.key -out own.pem
swarmer certificate put own.pem own.key";

#[test]
#[ignore = "rewrites tests/fixtures/v0.2.0: see the README there"]
fn fixture_of_release_0_2_0() -> Result<()> {
    let version = run(Command::new(binary::swarmer()?).arg("--version"))?;
    ensure!(
        version.trim() == "swarmer 0.2.0",
        "SWARMER_BIN must be the program of release 0.2.0, not {version}"
    );
    let phases = Phases::of("release 0.2.0 stores data");
    let lab = Arc::new(Lab::new()?);
    for name in ["s1", "w1"] {
        // Newer engines read the Swarm state of older ones.
        lab.engine(name, Docker::Host)?;
    }
    let plan = Cluster::of(1).workers(1).in_lab(&lab).docker().registry();
    let server = Server::start(plan.prepare()?)?;
    let cluster = &server.cluster;
    cluster.engine("s1").import_busybox("busybox:test")?;
    server.sh("swarmer status --wait-healthy --nodes 2 --timeout 2m")?;
    server.wait("the Swarm exists", || swarm::has_managers(server.node(), 1))?;
    server.sh(EXTEND_SWARM_CERTIFICATES)?;
    server.wait("the certificate is renewed", || {
        server.sh(SWARM_CERTIFICATE_LASTS)
    })?;

    phases.phase("two deploys, an ACME certificate and an uploaded certificate");
    server.sh(&format!("swarmer entry on --ca {}", pebble::DIRECTORY))?;
    server.sh(UPLOAD_CERTIFICATE)?;
    fs::copy(fixture("shop.yml"), cluster.folder().join("shop.yml"))?;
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
    save(&server)
}

fn save(server: &Server) -> Result<()> {
    let mut answers = BTreeMap::<&str, Value>::new();
    for route in ROUTES {
        answers.insert(route, server.request(route, "")?);
    }
    let answers = serde_json::to_string_pretty(&answers)? + "\n";
    fs::write(fixture("answers.json"), answers)?;

    let (cluster, directory) = (&server.cluster, server.cluster.folder());
    cluster.shut_down("s1")?;
    server.sh(REMOVE_OLD_SWARM_BACKUPS)?;
    fs::write(directory.join("server.token"), cluster.token())?;
    fs::copy(server.pebble.root(), directory.join("acme-root.pem"))?;
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", "--sparse", "--sort=name", "-cJf"]);
    tar.arg(fixture("data.tar.xz"));
    tar.arg("-C").arg(machine(server.node())?.folder());
    tar.args(["lib/swarmer", "lib/docker/swarm"]);
    tar.args(["lib/docker/volumes/shop_db", "lib/docker/swarmer-volumes"]);
    tar.arg("-C").arg(directory);
    tar.args(["s1/registry", "server.token", "acme-root.pem", "own.pem"]);
    run(&mut tar).map(drop)
}
