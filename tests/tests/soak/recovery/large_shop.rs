//! How long `swarmer recover` takes for a shop with HTTPS, a secret, images and a 1 GB database.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use harness::needs::Need;
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, Node, speed, swarm};
use serde_json::Value;

use crate::docker::proxy::entry;
use crate::docker::recovery::all_lost::site::{S3, Site, sh};
use crate::docker::volumes::postgres::{self, Postgres};
use crate::docker::volumes::{is_possible, swarmer, until};

const WRITES_WITHIN: Duration = Duration::from_secs(10);
const SWARM_WITHIN: Duration = Duration::from_secs(120);
/// The test waits longer than the limits, so that a slow run still reports its figures.
const GIVES_UP_AFTER: Duration = Duration::from_secs(300);

#[test]
#[ignore = "takes minutes: make soak"]
fn a_shop_with_1_gb_recovers_from_the_loss_of_two_servers() -> Result<()> {
    let needs = [postgres::NEEDS, &[Need::Target(S3), Need::Program("curl")]].concat();
    if !is_possible(&needs) {
        return Ok(());
    }
    let phases = Phases::of("two of three servers are lost, one of them with a 1 GB database");
    let site = Site::start(3, 0)?;
    let cluster = &site.cluster;
    let certificate = site.deploy_shop()?;
    let database = start_database(cluster)?;
    let database_node = owner(cluster, "data")?;
    let survivor = cluster
        .servers()
        .find(|server| server.name() != database_node);
    let survivor = survivor.context("no server is left")?;
    let is_lost = |node: &&Node| node.name() != survivor.name();
    let lost: Vec<&Node> = cluster.servers().filter(is_lost).collect();
    wait_for_replication(cluster, survivor, &lost)?;
    let services = swarm::services(survivor)?.len();
    let _proxies = [entry(survivor)?, entry(cluster.node("w1"))?];

    phases.phase("the other two servers lose power");
    lost.iter()
        .try_for_each(|node| cluster.power_off(node.name()))?;
    until(cluster, "nobody sees a leader", || {
        swarmer(cluster, "recover --dry-run")
    })?;
    let begun = Instant::now();
    let (writes_after, report) = recover(cluster, survivor)?;
    phases.phase(&format!("writes after {writes_after:.1?}\n{report}"));
    cluster.wait("the Swarm has its services", GIVES_UP_AFTER, || {
        swarm::has_managers(survivor, 1)?;
        ensure!(swarm::services(survivor)?.len() == services);
        Ok(())
    })?;
    let swarm_after = begun.elapsed();
    phases.phase(&format!("the Swarm works after {swarm_after:.0?}"));

    for volume in ["shop_db", "data"] {
        if owner(cluster, volume)? != survivor.name() {
            let command = format!("volume restore {volume}");
            ensure!(report.contains(&command), "{report}");
            swarmer(cluster, &format!("{command} --yes"))?;
        }
    }
    ensure!(
        site.shop_answers(survivor)? == certificate,
        "the certificate has changed"
    );
    ensure!(database.rows()? == 1000);
    phases.phase(&format!("the shop answers after {:.0?}", begun.elapsed()));
    let accounts = database.sql("select count(*) from pgbench_accounts")?;
    ensure!(accounts.trim() == "6800000", "{accounts}");
    ensure!(survivor.kv_get("shop/currency")?.as_deref() == Some(&b"EUR"[..]));
    sh(
        cluster.node("w1"),
        "docker pull registry.service.dev.test:5000/shop:1",
    )?;
    speed::limit("the recovery of writes", writes_after, WRITES_WITHIN)?;
    speed::limit("the recovery of the Swarm", swarm_after, SWARM_WITHIN)
}

fn owner(cluster: &Cluster, volume: &str) -> Result<String> {
    let details = swarmer(cluster, &format!("volume ls {volume} --json"))?;
    let details: Value = serde_json::from_str(&details)?;
    Ok(details["home"].as_str().context("no owner")?.to_owned())
}

/// Starts the database on a server, and backs it up.
fn start_database(cluster: &Cluster) -> Result<Postgres<'_>> {
    for node in cluster.nodes() {
        cluster.engine(node.name()).import_busybox("busybox:test")?;
    }
    let database = Postgres::start(cluster, 68)?;
    if owner(cluster, "data")? == "w1" {
        swarmer(cluster, "volume move data s2")?;
    }
    database.sql("insert into rows (id) select generate_series(1, 1000)")?;
    swarmer(cluster, "volume backup data")?;
    Ok(database)
}

/// Waits until no image or backup is only on the servers that will be lost.
fn wait_for_replication(cluster: &Cluster, survivor: &Node, lost: &[&Node]) -> Result<()> {
    let files = |node: &Node| -> Result<BTreeSet<String>> {
        let mut find = node.command("find");
        find.arg(node.folder().join("registry"));
        // The size excludes restic's locks, which may be deleted before the third server replicates them.
        let listed = run(find.args(["-type", "f", "-size", "+220c", "-printf", "%P\\n"]))?;
        Ok(listed.lines().map(str::to_owned).collect())
    };
    until(cluster, "the survivor has all blobs", || {
        let on_both = &files(lost[0])? & &files(lost[1])?;
        let missing = &on_both - &files(survivor)?;
        ensure!(missing.is_empty(), "{missing:?}");
        Ok(())
    })
}

/// Returns the time until the worker's first write, and the command's output.
fn recover(cluster: &Cluster, survivor: &Node) -> Result<(Duration, String)> {
    let begun = Instant::now();
    let mut command = survivor.swarmer_as_root(&["recover", "--yes"])?;
    // The command goes on to list the losses after the cluster accepts writes.
    let command = std::thread::spawn(move || run(&mut command));
    let write = || cluster.node("w1").kv_put("after", "the recovery");
    let written = cluster.wait("a write succeeds", GIVES_UP_AFTER, write);
    let took = begun.elapsed();
    let report = command
        .join()
        .map_err(|_| anyhow!("the thread panicked"))??;
    written.map(|()| (took, report))
}
