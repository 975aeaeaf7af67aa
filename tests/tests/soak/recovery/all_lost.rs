//! The long tests that belong to [`crate::docker::recovery::all_lost`].

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::faults::Faults;
use harness::needs::Need;
use harness::phases::Phases;
use harness::speed;
use harness::wait;

use crate::docker::proxy::entry;
use crate::docker::volumes::postgres::{self, Postgres};
use crate::docker::volumes::{is_possible, swarmer};
use site::{S3, Site, WAITS_FOR_AGENT, sh};

use crate::docker::recovery::all_lost::site;

#[test]
#[ignore = "takes minutes: make soak"]
fn a_shop_with_1_gb_is_restored_within_three_minutes() -> Result<()> {
    if !is_possible(&[postgres::NEEDS, &[Need::Target(S3), Need::Program("curl")]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("three servers and a worker with a 1 GB database are lost");
    let site = Site::start(3, 3)?;
    let certificate = site.deploy_shop()?;
    for node in site.cluster.nodes() {
        site.cluster
            .engine(node.name())
            .import_busybox("busybox:test")?;
    }
    let database = Postgres::start(&site.cluster, 68)?;
    database.sql("insert into rows (id) select generate_series(1, 1000)")?;
    swarmer(&site.cluster, "volume backup data")?;
    site.back_up_and_lose_all_machines()?;

    phases.phase("one command restores the cluster");
    let _proxy = entry(site.first())?;
    let (took, report) = wait::timed(|| {
        let report = site.restore()?;
        ensure!(
            site.shop_answers(site.first())? == certificate,
            "the certificate has changed"
        );
        ensure!(database.rows()? == 1000);
        Ok(report)
    });
    let report = report?;
    phases.phase(&format!("HTTPS and the database answer after {took:.0?}"));
    speed::limit("the restore", took, Duration::from_secs(180))?;
    ensure!(
        database
            .sql("select count(*) from pgbench_accounts")?
            .trim()
            == "6800000"
    );
    site.start_stopped_services(&report)?;

    phases.phase("two more servers join");
    let others = site.fresh[1..]
        .iter()
        .map(|name| entry(site.cluster.node(name)));
    let _proxies = others.collect::<Result<Vec<_>>>()?;
    site.join_other_servers(&report)?;
    site.wait_for_swarm(site.first(), 3, 3)?;
    swarmer(&site.cluster, "status --wait-healthy --timeout 5m")?;
    phases.phase("the cluster is healthy");
    ensure!(site.shop_answers(site.first())? == certificate && database.rows()? == 1000);
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_restore_survives_kills_at_random_moments() -> Result<()> {
    if !is_possible(&[Need::Target(S3), Need::Program("curl")]) {
        return Ok(());
    }
    let mut faults = Faults::from_environment();
    let site = Site::start(1, 1)?;
    let certificate = site.deploy_shop()?;
    site.back_up_and_lose_all_machines()?;
    let _proxy = entry(site.first())?;
    let early = [
        "Opening",
        "Downloading the",
        "of images",
        "Verifying",
        "Taking over",
    ];
    for step in early
        .into_iter()
        .chain(["Taking over", "Recovering"].repeat(4))
    {
        let mut restore = site.spawn_restore()?;
        site.wait_for_step(&mut restore, step)?;
        wait::briefly(Duration::from_millis(faults.below(200)));
        restore.kill()?;
        eprintln!("    killed after: {}", restore.log_end(1).trim());
        // From here on, a run skips these steps.
        if sh(site.first(), "test -e /var/lib/swarmer/credentials.json").is_ok() {
            break;
        }
    }
    let mut restore = site.spawn_restore()?;
    site.wait_for_step(&mut restore, WAITS_FOR_AGENT)?;
    site.start_agent()?;
    site.wait_for_step(&mut restore, "Restoring the volumes")?;
    restore.kill()?;
    wait::briefly(Duration::from_millis(faults.below(4000)));
    site.first().kill()?;
    let report = site.restore()?;
    ensure!(
        site.shop_answers(site.first())? == certificate,
        "the certificate has changed"
    );
    site.start_stopped_services(&report)
}
