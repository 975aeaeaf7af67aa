//! Replicated volumes on disks whose flushes take time, and whose caches lose everything else in a power cut.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::faults::rounds;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::wait;

use super::numbers::{pgbench, rate};
use crate::docker::replication::site::{FILES, Site, WITHIN};

/// Puts Docker's data on a loop device without direct I/O, so that the machine's page cache is the disk's cache. Each
/// flush takes 10 ms. The journal's timer would empty the cache every 5 s.
const VOLATILE_DISK: &str = r#"
modprobe -a loop dm-delay
[ -e /run/disk/docker.img ] || {
    truncate -s 8G /run/disk/docker.img
    mkfs.ext4 -q -m 0 -E assume_storage_prezeroed=1 /run/disk/docker.img
    sync
}
disk=$(losetup --find --show /run/disk/docker.img)
DM_DISABLE_UDEV=1 dmsetup create docker --table "0 $(blockdev --getsz $disk) delay $disk 0 0 $disk 0 0 $disk 0 10"
mkdir -p /var/lib/docker
mount -o commit=300,noinit_itable /dev/mapper/docker /var/lib/docker
"#;
/// Prints how many flushes have reached the loop device of the disk image.
const FLUSHES: &str = "for disk in /sys/block/drbd0/slaves/*; do
    if grep -q disk.img $disk/loop/backing_file; then awk '{ print $16 }' $disk/stat; fi
done";

fn start() -> Result<Option<Site>> {
    if !needs::met(&[Need::Program("dmsetup")]) {
        return Ok(None);
    }
    Site::on_workers(VOLATILE_DISK)
}

/// Keeps flushes of this file in flight.
fn flush_in_a_loop(file: &str) -> String {
    format!(
        "for _ in 1 2 3; do (yes {file} | nice -n 19 xargs sync -d) >/dev/null 2>&1 & done; sleep 5"
    )
}

/// The forced disconnect of a standby freezes the owner at once.
const FREEZE_OWNER: &str =
    "drbdsetup disconnect $(cut -d ' ' -f 1,2 /run/swarmer-replication/0.connection) --force";

fn wait_for_connection(site: &Site, node: &str) -> Result<()> {
    let script = "sleep 1; grep -q 'ro:Primary/Secondary ds:UpToDate/UpToDate' /proc/drbd";
    wait::until("the replicas are connected", WITHIN, || {
        site.guest(node).sh(script)
    })
    .map(drop)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn f9_f11_no_flush_hangs_a_volume_and_a_power_cut_loses_no_commit() -> Result<()> {
    let phases = Phases::of("two workers run PostgreSQL");
    let Some(site) = start()? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        let (owner, _) = site.in_sync()?;

        phases.phase("commits, the periodic sync and growth send no flush");
        let flushes = || Ok::<u64, anyhow::Error>(site.guest(&owner).sh(FLUSHES)?.trim().parse()?);
        let before = flushes()?;
        site.operator.run("volume replicate shop_db --size 1280M --yes")?;
        site.until("the volume has grown", |volume| {
            volume["replication"]["size"] == 1280 << 20
        })?;
        site.writes()?;
        ensure!(flushes()? == before);

        phases.phase("both nodes lose power while the database commits");
        let (owner, standby) = site.in_sync()?;
        site.writes()?;
        site.power_off(&owner)?;
        site.power_off(&standby)?;
        site.power_on(&owner)?;
        site.power_on(&standby)?;
        site.has_all_rows()?;

        phases.phase("an administrator clears the flag");
        let image = format!("{FILES}/replica/disk.img");
        site.guest(&owner).sh(&format!(
            "chattr -S {image}; timeout 60 sh -c 'until lsattr -l {image} | grep -q Synchronous; do sleep 1; done'"
        ))?;

        phases.phase("the file system is repaired while the replicas are disconnected");
        wait_for_connection(site, &owner)?;
        // During the verification that follows a power cut, the connection can break before the standby is released.
        wait::until("the verification has ended", WITHIN, || {
            site.guest(&owner).sh("sleep 1; grep -q cs:Connected /proc/drbd")
        })?;
        site.guest(&owner).sh("echo test >/sys/fs/ext4/drbd0/trigger_fs_error")?;
        wait::until("the standby was released", WITHIN, || {
            site.guest(&owner).sh("sleep 1; dmesg | grep 'pdsk( UpToDate -> Outdated )'")
        })?;
        site.has_all_rows()?;
        wait_for_connection(site, &owner)?;

        phases.phase("the owner freezes while programs sync a file");
        site.guest(&owner)
            .sh(&flush_in_a_loop(&format!("{FILES}/mounted/data/PG_VERSION")))?;
        for _ in 0..rounds(3, 20) {
            site.guest(&standby).sh(FREEZE_OWNER)?;
            site.writes()?;
            wait_for_connection(site, &owner)?;
        }
        site.guest(&owner).sh("pkill -x xargs")?;
        site.has_all_rows()?;

        phases.phase("a program flushes the device itself, and the stuck volume is reported");
        site.guest(&owner).sh(&flush_in_a_loop("/dev/drbd0"))?;
        site.guest(&standby).sh(FREEZE_OWNER)?;
        site.reports(&format!("Reset {owner} "))?;

        phases.phase("the owner wants to disconnect, and the kernel's lock stays free");
        site.power_off(&standby)?;
        site.until("the owner refuses to disconnect", |volume| {
            volume["replication"]["problems"].to_string().contains("stuck")
        })?;
        wait::sleep("the standby's lease ends", Duration::from_secs(20));
        site.guest(&owner)
            .sh("if pgrep -x drbdsetup-84; then exit 1; fi; drbdsetup new-resource other")?;

        phases.phase("the reset loses nothing");
        site.power_off(&owner)?;
        site.power_on(&owner)?;
        site.power_on(&standby)?;
        site.has_all_rows()
    })
}

/// Changes every third page of the accounts, and returns the milliseconds that the next checkpoint takes.
fn checkpoint(site: &Site) -> Result<f64> {
    site.sql("checkpoint")?;
    site.sql("update pgbench_accounts set abalance = abalance + 1 where aid in (select generate_series(1, 300000, 150))")?;
    let timed =
        site.sql("checkpoint; select extract(epoch from clock_timestamp() - now()) * 1000")?;
    Ok(timed.lines().last().context("no time")?.parse()?)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_cost_of_synchronous_writes() -> Result<()> {
    let Some(site) = start()? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        let (owner, _) = site.in_sync()?;
        site.writes()?;
        site.pause_writers(true)?;
        pgbench(site, &owner, 5432, "-i -q -s 3 -F 90")?;
        let script = site.operator.project().join("commit.sql");
        std::fs::write(&script, "insert into rows default values")?;
        let commits = |clients: u8| {
            let options = format!("-n -M prepared -f {} -c {clients} -T 10", script.display());
            rate(&pgbench(site, &owner, 5432, &options)?)
        };
        let image = format!("{FILES}/replica/disk.img");
        let barriers = format!("mount -o remount,barrier {FILES}/mounted; chattr -S {image}");
        let synchronous = format!("chattr +S {image}; mount -o remount,nobarrier {FILES}/mounted");
        // The service would undo the changes.
        site.guest(&owner)
            .sh("pkill -STOP -xf 'swarmer replication'")?;
        for _ in 0..rounds(1, 5) {
            let mut figures = Vec::new();
            for change in [&barriers, &synchronous] {
                site.guest(&owner).sh(change)?;
                figures.push([commits(1)?, commits(8)?, checkpoint(site)?]);
            }
            let names = [
                "commits/s of 1 client",
                "commits/s of 8 clients",
                "ms for a checkpoint",
            ];
            for ((name, old), new) in names.iter().zip(figures[0]).zip(figures[1]) {
                eprintln!(
                    "{name}: {new:.0} against {old:.0} with barriers, ratio {:.2}",
                    new / old
                );
            }
        }
        site.guest(&owner)
            .sh("pkill -CONT -xf 'swarmer replication'")?;
        site.pause_writers(false)?;
        site.has_all_rows()
    })
}
