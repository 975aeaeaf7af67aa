//! What has broken replicated volumes in other products. Each phase names the public report.

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::wait;

use crate::docker::replication::site::{FILES, Site, WITHIN};

const DATA: &str = "/var/lib/docker/volumes/shop_db/_data/";

fn on_owner(site: &Site, script: &str) -> Result<String> {
    site.guest(&site.owner()?).sh(script)
}

fn switch_over(site: &Site) -> Result<()> {
    let (_, standby) = site.in_sync()?;
    site.operator
        .run(&format!("volume move shop_db {standby}"))?;
    site.has_all_rows()
}

fn size(site: &Site) -> Result<u64> {
    Ok(site.volume()?["replication"]["size"].as_u64().unwrap())
}

fn grows_beyond(site: &Site, size: u64) -> Result<()> {
    let has_grown =
        |volume: &serde_json::Value| volume["replication"]["size"].as_u64() > Some(size);
    site.until("the volume has grown", has_grown).map(drop)
}

/// Fills the volume to 78 percent.
fn fill(site: &Site, file: &str) -> Result<()> {
    let script = format!(
        "set -- $(df -k --output=used,avail {DATA} | tail -n 1); fallocate -l $((($1 + $2) * 78 / 100 - $1))k {DATA}{file}"
    );
    on_owner(site, &script).map(drop)
}

fn other_users(site: &Site, phases: &Phases) -> Result<()> {
    phases
        .phase("longhorn#913 and #1165: the volume's root keeps its owner, and gets no lost+found");
    let root = || {
        on_owner(
            site,
            &format!("stat -c '%U %G %a' {DATA}; test ! -e {DATA}lost+found"),
        )
    };
    let before = root()?;
    site.operator.run("volume replicate shop_db --yes")?;
    let (owner, _) = site.in_sync()?;
    ensure!(root()? == before);

    phases.phase("node_exporter#602 and deckhouse#1174: a monitor mounts /, and a program has the device open");
    site.guest(&owner).sh(
        "docker run -d --name monitor --network host -v /:/host:ro busybox:test sleep 9999
        sleep 9998 </dev/drbd0 >/dev/null 2>&1 &",
    )?;
    switch_over(site)?;
    ensure!(root()? == before);
    site.reports("a program on the host still uses the replica")?;
    site.guest(&owner).sh("pkill -xf 'sleep 9998'")?;
    site.heals()?;
    site.guest(&owner).sh("docker kill monitor")?;

    phases.phase("longhorn#2030: Docker restarts on all nodes at once");
    for guest in &site.guests {
        guest.sh("pkill -x dockerd")?;
    }
    wait::until("the database has stopped", WITHIN, || {
        on_owner(site, "! pgrep -x postgres")
    })?;
    site.heals().map(drop)
}

/// Waits until this node's replica is no longer the one with the deleted files.
fn is_replaced(site: &Site, node: &str) -> Result<()> {
    wait::until("the deleted files are closed", WITHIN, || {
        site.guest(node).sh("sleep 1; ! losetup -a | grep deleted")
    })?;
    site.heals().map(drop)
}

fn deleted_files(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase(
        "longhorn#5574: a script deletes the standby's disk image, and then the owner's files",
    );
    let (_, standby) = site.in_sync()?;
    site.guest(&standby)
        .sh(&format!("rm {FILES}/replica/disk.img"))?;
    is_replaced(site, &standby)?;
    let owner = site.owner()?;
    site.guest(&owner).sh(&format!("rm -r {FILES}/replica"))?;
    is_replaced(site, &owner)?;

    phases.phase("the script runs on both nodes, and status names the command that saves the data");
    let (owner, standby) = site.in_sync()?;
    for (signal, script) in [
        ("STOP", format!("rm {FILES}/replica/disk.img")),
        ("CONT", String::new()),
    ] {
        for node in [&owner, &standby] {
            site.guest(node).sh(&format!(
                "pkill -{signal} -xf 'swarmer replication'; {script}"
            ))?;
        }
    }
    site.reports("swarmer volume replicate shop_db --off")?;
    site.operator.run("volume replicate shop_db --off --yes")?;
    site.has_all_rows()?;

    phases.phase("miroir#139 and rawfile-localpv#29: no loop device is left, and the name is replicated again");
    for guest in &site.guests {
        wait::until("no loop device is left", WITHIN, || {
            guest.sh("sleep 1; ! losetup -a | grep .")
        })?;
    }
    site.operator.run("volume replicate shop_db --yes")?;
    site.heals()?;

    phases.phase(
        "longhorn#2237: the owner is drained while the standby's files are gone and it reboots",
    );
    let (owner, standby) = site.in_sync()?;
    site.guest(&standby)
        .sh(&format!("rm {FILES}/replica/disk.img; sync"))?;
    site.power_off(&standby)?;
    site.power_on(&standby)?;
    let set = |availability| {
        let script = format!("docker node update --availability {availability} {owner}");
        wait::until("the node is changed", WITHIN, || {
            site.guest(&owner).sh(&script)
        })
    };
    set("drain")?;
    site.fails_over_from(&owner)?;
    set("active")?;
    site.heals().map(drop)
}

fn busy_owner(site: &Site, phases: &Phases) -> Result<()> {
    phases.phase("the owner's lease lapses while its new replica attaches");
    on_owner(
        site,
        "(until grep -s cs: /proc/drbd; do sleep 1; done
        pkill -STOP -xf 'swarmer agent'; sleep 8; pkill -CONT -xf 'swarmer agent') >/dev/null 2>&1 &",
    )?;
    site.operator.run("volume replicate shop_db --yes")?;
    site.has_all_rows()
}

fn growth(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("longhorn#8513: the standby has no room for the growth");
    let (owner, standby) = site.in_sync()?;
    let before = size(site)?;
    let ballast =
        "fallocate -l $(($(df -k --output=avail /var/lib | tail -n 1) - 700000))k /var/lib/ballast";
    site.guest(&standby).sh(ballast)?;
    fill(site, "first")?;
    site.until("the standby reports its disk", |volume| {
        volume["replication"]["problems"]
            .to_string()
            .contains("too full")
    })?;
    site.has_all_rows()?;
    site.guest(&standby).sh("rm /var/lib/ballast")?;
    grows_beyond(site, before)?;

    phases.phase("linstor-server#423: both nodes lose power right after the growth");
    site.power_off(&standby)?;
    site.power_off(&owner)?;
    site.power_on(&standby)?;
    site.power_on(&owner)?;
    let (_, standby) = site.heals()?;

    phases.phase("hwameistor#902: the volume grows while the standby is off, and then moves there");
    let before = size(site)?;
    site.power_off(&standby)?;
    site.writes()?;
    fill(site, "second")?;
    grows_beyond(site, before)?;
    site.power_on(&standby)?;
    site.heals()?;
    switch_over(site)?;
    grows_beyond(site, before)?;
    on_owner(site, &format!("rm {DATA}first {DATA}second")).map(drop)
}

fn damaged_superblock(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase(
        "miroir#444: a replica without a superblock is never formatted, and can be repaired",
    );
    let (owner, standby) = site.in_sync()?;
    site.guest(&owner).sh(&format!(
        "fsfreeze -f {FILES}/mounted; dd if=/dev/zero of=/dev/drbd0 bs=4k count=1 oflag=direct"
    ))?;
    site.power_off(&owner)?;
    site.reports("run `e2fsck /dev/drbd0` there")?;
    // Once the superblock is back, Swarmer's own check may finish the repair, and then the mount locks e2fsck out.
    wait::until("e2fsck repairs it", WITHIN, || {
        site.guest(&standby)
            .sh("grep '^/dev/drbd0 ' /proc/mounts || e2fsck -y /dev/drbd0 >/dev/null || [ $? = 1 ]")
    })?;
    site.has_all_rows()
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_volume_survives_other_programs_and_deleted_files() -> Result<()> {
    let phases = Phases::of("three machines run PostgreSQL");
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        other_users(site, &phases)?;
        deleted_files(site, &phases)
    })
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_volume_survives_faults_of_its_growth_and_its_file_system() -> Result<()> {
    let phases = Phases::of("three machines run PostgreSQL");
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        busy_owner(site, &phases)?;
        growth(site, &phases)?;
        damaged_superblock(site, &phases)
    })
}
