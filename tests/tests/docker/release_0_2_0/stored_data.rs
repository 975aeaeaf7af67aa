//! Today's program opens what a server of version 0.2.0 stored.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use harness::lab::Lab;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, binary};
use serde_json::{Value, json};

use super::interface;
use super::server::{self, Server, VOLUME, fixture, machine};
use crate::cluster::old_data::{A_YEAR_LATER, keeps};

fn tar(act: &str) -> Command {
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", act]);
    tar.arg(fixture("data.tar.xz"));
    tar
}

/// The stored cluster with a running engine, before its agent starts.
fn unpack() -> Result<Cluster> {
    let token = run(tar("-xJOf").arg("server.token"))?;
    let lab = Arc::new(Lab::new()?);
    let plan = Cluster::of(1).in_lab(&lab).docker().registry();
    let cluster = plan.again(token.trim()).prepare()?;
    let mut engine = cluster.engine("s1");
    engine.import_busybox("busybox:test")?;
    engine.terminate()?;
    let disk = machine(cluster.node("s1"))?;
    run(tar("-xJf").arg("-C").arg(disk.folder()).arg("lib"))?;
    let mut others = tar("-xJf");
    others.arg("-C").arg(cluster.folder());
    run(others.args(["s1/registry", "acme-root.pem", "own.pem"]))?;
    engine.power_on()?;
    drop(engine);
    Ok(cluster)
}

/// Sets the clock of the agent, the proxy and the commands a year ahead.
///
/// faketime does not affect Go programs. restic would therefore reject the agent's certificate as not yet valid,
/// so a wrapper turns off that check.
fn set_clock_ahead(cluster: &Cluster) -> Result<()> {
    let directory = cluster.folder().join("wrappers");
    fs::create_dir(&directory)?;
    let (wrapper, restic) = (directory.join("restic"), binary::on_path("restic"));
    let restic = restic.context("restic is not installed")?;
    let script = format!(
        "#!/bin/sh\nexec {} --insecure-tls \"$@\"\n",
        restic.display()
    );
    fs::write(&wrapper, script)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", directory.display());
    let variables = A_YEAR_LATER.into_iter().chain([("PATH", path.as_str())]);
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let node = cluster.node("s1");
    node.reconfigure(|settings| settings.environment.extend(variables));
    Ok(())
}

/// Removes the sentences that the agent composes for each response. Their wording may change.
fn without_prose(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("changes");
            fields.values_mut().for_each(without_prose);
        }
        Value::Array(items) => items.iter_mut().for_each(without_prose),
        _ => {}
    }
}

fn check_stored_data(phases: &Phases, server: &Server) -> Result<()> {
    phases.phase("deploys, certificates, backups and the upgrade are listed as before");
    let answers = fs::read(fixture("answers.json"))?;
    let mut answers: BTreeMap<String, Value> = serde_json::from_slice(&answers)?;
    for (route, then) in &mut answers {
        without_prose(then);
        server.wait(&format!("{route} responds as before"), || {
            let now = server.request(route, "")?;
            ensure!(keeps(&now, then), "{now}\nwas\n{then}");
            Ok(())
        })?;
    }
    let token = server.cluster.token();
    server.sh(&format!(
        "SWARMER_TOKEN={token} swarmer login s1 --dir operator"
    ))?;
    let upgrade = server.json("upgrade status --cluster ./operator")?;
    let stored = &answers["GET /v1/swarmer/upgrade/roll"]["Roll"];
    ensure!(
        upgrade["state"]["is"] == "ended" && keeps(&upgrade, stored),
        "{upgrade}"
    );

    phases.phase("the proxy serves the stored certificate");
    let stored_ca = server.cluster.folder().join("acme-root.pem");
    server.serves("shop.example.com", &stored_ca, "release 2 motto-2 secret")?;
    // No service has this name, so any HTTP status will do.
    server.sh("curl -sS -m 5 --cacert own.pem https://own.example.com/")?;

    // Unpacking replaced the volume's directory, so the database runs only after the restore. Until then no
    // deploy or rollback of its stack can succeed.
    let backups = &answers["GET /v1/swarmer/volumes/shop_db"]["copies"];
    restores_the_volume(phases, server, &backups[0])?;

    phases.phase("the stack is rolled back to its first deploy");
    let plan = server.json("stack back shop --yes --timeout 2m")?;
    ensure!(
        keeps(&plan, &json!({ "number": 3, "back_to": 1 })),
        "{plan}"
    );
    server.serves("shop.example.com", &stored_ca, "release 1 motto-1 secret")?;
    uses_the_acme_account(phases, server)
}

fn restores_the_volume(phases: &Phases, server: &Server, oldest_backup: &Value) -> Result<()> {
    phases.phase("the volume is restored from its older backup");
    let list = format!("cd {VOLUME}; ls; stat -c '%u:%g %a' rows; cat rows");
    let before = server.sh(&list)?;
    ensure!(
        before == "newer\nrows\n70:71 640\nnot backed up\n",
        "{before}"
    );
    let id = oldest_backup["snapshot"].as_str().context("no backup")?;
    server.json(&format!("volume restore shop_db --copy {id} --yes"))?;
    let after = server.sh(&list)?;
    ensure!(after == "rows\n70:71 640\nfirst backup\n", "{after}");
    server.wait("the service reads the restored data", || {
        let rows = server.sh("docker exec $(docker ps -qf name=shop_db) cat /data/rows")?;
        ensure!(rows == "first backup\n", "{rows}");
        Ok(())
    })
}

/// Pebble keeps its accounts in memory, so this one rejects the stored account, and the agent registers again. An
/// agent that had lost the account would register before it orders.
fn uses_the_acme_account(phases: &Phases, server: &Server) -> Result<()> {
    phases.phase("the next certificate is ordered with the stored ACME account");
    server.sh("swarmer certificate remove shop.example.com")?;
    let first = server.wait("the agent sends a signed request", || {
        let log = server.pebble.log();
        let mut signed = log.lines().filter(|line| line.contains("POST /"));
        signed.next().map(str::to_owned).context(log.clone())
    })?;
    ensure!(first.contains("POST /order-plz"), "{}", server.pebble.log());
    let page = "release 1 motto-1 secret";
    server.serves("shop.example.com", server.pebble.root(), page)
}

/// The three checks share a cluster, because starting one takes most of the time.
#[test]
fn the_data_scripts_and_interface_of_0_2_0_still_work() -> Result<()> {
    let name = "the_data_scripts_and_interface_of_0_2_0_still_work";
    if !needs::met(name, &server::needs()) {
        return Ok(());
    }
    let phases = Phases::of("today's program starts with the data of version 0.2.0");
    let server = Server::start(unpack()?)?;
    check_stored_data(&phases, &server)?;
    phases.phase("a script written for 0.2.0 runs unchanged");
    server.sh(&fixture("operator-script.sh").display().to_string())?;
    phases.phase("JSON fields, labels and metrics are as released");
    interface::check(&server)?;
    server.cluster.still_serves()
}

/// The node's certificate has expired by then: it is valid for 72 hours.
#[test]
fn the_data_of_0_2_0_still_works_a_year_later() -> Result<()> {
    let needed = [server::needs(), vec![Need::Program("faketime")]].concat();
    if !needs::met("the_data_of_0_2_0_still_works_a_year_later", &needed) {
        return Ok(());
    }
    let phases = Phases::of("today's program starts with the data of version 0.2.0, a year later");
    let cluster = unpack()?;
    set_clock_ahead(&cluster)?;
    let server = Server::start(cluster)?;
    check_stored_data(&phases, &server)?;
    let history = server.json("stack history shop")?;
    let time = |index: usize| history[index]["time"].as_u64().context("no time");
    let days = time(0)?.saturating_sub(time(1)?) / (24 * 3600 * 1000);
    ensure!(days >= 300, "the agent's clock is not ahead: {history}");
    server.cluster.still_serves()
}
