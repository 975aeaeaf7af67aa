//! What an operator does with a replicated volume, including mistakes and interruptions.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::faults::Faults;
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::wait;
use serde_json::json;

use crate::docker::replication::site::{FILES, Site, WITHIN};

fn refused(site: &Site, line: &str, reason: &str) -> Result<()> {
    let result = site.operator.run(line);
    ensure!(
        result
            .as_ref()
            .is_err_and(|error| error.to_string().contains(reason)),
        "{line}: {result:?}"
    );
    Ok(())
}

/// Kills all agents and replication services while the command's job has stopped the database.
fn interrupt(site: &Site, line: &str, dice: &mut Faults) -> Result<()> {
    let log = site.operator.project().join("commands.log");
    let _command = Process::spawn("command", site.operator.command(line)?, &log)?;
    let address = site.guest(&site.owner()?).address().to_string();
    wait::until("the database stops", WITHIN, || {
        wait::briefly(Duration::from_millis(100));
        // The exit code 2 means that nothing listens.
        let ready = process::output(
            site.lab
                .command("pg_isready")
                .args(["-t", "30", "-h", &address]),
        )?;
        ensure!(ready.status.code() == Some(2));
        Ok(())
    })?;
    wait::briefly(Duration::from_millis(dice.below(3000)));
    for guest in &site.guests {
        guest.sh("pkill -9 -xf 'swarmer (agent|replication)'")?;
    }
    Ok(())
}

fn convert(site: &Site, phases: &Phases) -> Result<()> {
    let mut dice = Faults::from_environment();
    phases.phase("mistakes change nothing");
    refused(site, "volume replicate shop_bd --yes", "no pinned volume")?;
    refused(site, "volume replicate shop --yes", "add --stack")?;
    refused(site, "volume replicate shop_db", "Each commit is slower")?;
    refused(
        site,
        &format!("volume replicate shop_db --yes --standby {}", site.owner()?),
        "choose another node",
    )?;
    refused(site, "volume promote shop_db s1 --yes", "is not replicated")?;

    phases.phase("both conversions are interrupted");
    interrupt(site, "volume replicate shop_db --yes", &mut dice)?;
    site.heals()?;
    interrupt(site, "volume replicate shop_db --off --yes", &mut dice)?;
    site.until("the volume is a directory", |volume| {
        volume["replication"].is_null()
    })?;
    site.has_all_rows()?;
    site.guest(&site.owner()?).sh(&format!("test -d {FILES}/obsolete-replica; ls -d {FILES}/moved-*; test ! -L /var/lib/docker/volumes/shop_db/_data"))?;

    phases.phase("a label in the stack file replicates the volume");
    site.deploy(|file| {
        file["volumes"]["db"] = json!({ "labels": { "swarmer.replicate": "true" } })
    })?;
    site.heals()?;
    refused(
        site,
        "volume replicate shop_db --off --yes",
        "first remove the label",
    )?;
    refused(site, "volume unpin shop_db --yes", "--off")?;
    ensure!(
        site.operator
            .run("volume replicate --stack shop")?
            .contains("in sync on")
    );
    Ok(())
}

fn use_and_move(site: &Site, phases: &Phases) -> Result<()> {
    phases.phase("restarts of the agents, pruning and trimming disturb nothing");
    let (owner, standby) = site.in_sync()?;
    let started = || site.sql("select pg_postmaster_start_time()");
    let before = started()?;
    for node in [&owner, &standby] {
        site.guest(node).sh("pkill -xf 'swarmer (agent|replication)'; docker system prune -f --volumes; docker volume prune -af")?;
    }
    let allocated = || {
        site.guest(&owner)
            .sh(&format!("du -m {FILES}/replica/disk.img | cut -f1"))
    };
    site.guest(&owner)
        .sh(&format!("fstrim {FILES}/mounted || :"))?;
    ensure!(allocated()?.trim().parse::<u64>()? >= 1024);
    ensure!(site.heals()? == (owner.clone(), standby.clone()) && started()? == before);

    phases.phase("the volume moves to its standby, and then to the third node");
    site.operator
        .run(&format!("volume move shop_db {standby}"))?;
    ensure!(site.heals()? == (standby.clone(), owner));
    let third = site.third()?;
    site.operator.run(&format!("volume move shop_db {third}"))?;
    ensure!(site.heals()? == (third.clone(), standby));

    phases.phase("the volume grows");
    site.guest(&third)
        .sh(&format!("fallocate -l 700M {FILES}/mounted/data/ballast"))?;
    site.until("the volume has grown", |volume| {
        volume["replication"]["size"].as_u64() > Some(1 << 30)
            && volume["replication"]["used_percent"].as_u64() < Some(70)
    })?;
    site.guest(&third).sh(&format!(
        "fallocate -l 1050M {FILES}/mounted/data/ballast; rm {FILES}/mounted/data/ballast"
    ))?;
    site.heals().map(drop)
}

fn repair(site: &Site, phases: &Phases) -> Result<()> {
    phases.phase("a damaged file system is repaired");
    let (owner, standby) = site.in_sync()?;
    site.guest(&owner)
        .sh("echo test >/sys/fs/ext4/drbd0/trigger_fs_error")?;
    wait::until("the errors are gone", WITHIN, || {
        site.guest(&owner)
            .sh("sleep 1; grep -qx 0 /sys/fs/ext4/drbd0/errors_count")
    })?;
    site.heals()?;

    site.operator
        .run(&format!("volume move shop_db {standby}"))?;
    site.heals()?;

    phases.phase("an owner whose packages are gone gives way, and status names the fix");
    site.guest(&standby).sh("mv /usr/sbin/wg /run/wg; rm -f /usr/bin/wg; mv /var/lib/swarmer/replication/wanted /run/wanted
        pkill -xf 'swarmer replication'; mkdir -p /run/data/replication; cp /run/wanted /run/data/replication
        swarmer replication --stop --data-dir /run/data; mv /run/wanted /var/lib/swarmer/replication/")?;
    site.fails_over_from(&standby)?;
    ensure!(site.operator.run("status")?.contains("wireguard-tools"));
    site.guest(&standby).sh("mv /run/wg /usr/sbin/wg")?;
    site.heals().map(drop)
}

fn restore(site: &Site, phases: &Phases) -> Result<()> {
    phases.phase("a backup is restored, and the restore is undone");
    site.operator.run("volume backup shop_db")?;
    site.sql("create table later ()")?;
    let has_table =
        || Ok::<_, anyhow::Error>(site.sql("select to_regclass('later')")?.contains("later"));
    // The rows of the restored database would be lost with the undo.
    site.pause_writers(true)?;
    site.operator.run("volume restore shop_db --yes")?;
    site.in_sync()?;
    ensure!(!has_table()?);
    site.operator.run("volume restore shop_db --undo --yes")?;
    site.in_sync()?;
    ensure!(has_table()?);
    site.pause_writers(false)?;
    site.heals().map(drop)
}

fn promote(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("after a blackout only the standby returns, so the cluster waits for an operator");
    let (owner, standby) = site.in_sync()?;
    refused(
        site,
        &format!("volume promote shop_db {standby} --yes"),
        "it is in use on",
    )?;
    site.pause_writers(true)?;
    site.sql("checkpoint")?;
    site.guest(&standby).sh("sync")?;
    site.power_off(&standby)?;
    site.power_off(&owner)?;
    site.power_on(&standby)?;
    let command = format!("volume promote shop_db {standby}");
    wait::until("status names the command", WITHIN, || {
        wait::briefly(Duration::from_secs(3));
        refused(site, "status --check", &command)
    })?;
    site.operator.run(&format!("{command} --yes"))?;
    site.pause_writers(false)?;
    site.has_all_rows()?;

    phases.phase("the old owner returns, and its replica can be mounted by hand");
    site.power_on(&owner)?;
    site.heals()?;
    let listed = site.guest(&owner).sh(&format!("mkdir /run/old; mount -o loop {FILES}/aside-replica-*/disk.img /run/old; ls /run/old/data; umount /run/old"))?;
    ensure!(listed.contains("PG_VERSION"), "{listed}");
    Ok(())
}

fn recover(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("the standby and the quorum are lost, and the cluster is recovered");
    let (owner, standby) = site.in_sync()?;
    let third = site.third()?;
    site.power_off(&third)?;
    site.power_off(&standby)?;
    wait::until("the volume freezes", WITHIN, || {
        site.guest(&owner).sh("grep -q ' s-----' /proc/drbd")
    })?;
    let frozen = site.acknowledged().len();
    site.guest(&owner).sh("pkill -xf 'swarmer agent'")?;
    wait::sleep(
        "the agent restarts beside the frozen volume",
        Duration::from_secs(15),
    );
    ensure!(site.acknowledged().len() == frozen);
    eprintln!("{}", site.guest(&owner).sh("swarmer recover --yes")?);
    site.has_all_rows()
}

#[test]
#[ignore = "takes minutes: make soak"]
fn an_operator_converts_moves_restores_and_promotes_a_volume() -> Result<()> {
    let phases = Phases::of("three machines run PostgreSQL");
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        convert(site, &phases)?;
        use_and_move(site, &phases)?;
        repair(site, &phases)?;
        restore(site, &phases)?;
        promote(site, &phases)?;
        recover(site, &phases)
    })
}
