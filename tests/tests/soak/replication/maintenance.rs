//! A replicated volume through a rolling upgrade, the loss of either node for good, and a restore of the cluster.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::process::Process;
use harness::{binary, wait};

use crate::docker::recovery::all_lost::site::S3;
use crate::docker::replication::site::{FILES, Site, WITHIN};

const REPOSITORY: &str =
    "s3:http://10.77.0.1:7070/backups/prod --env AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY";
const CREDENTIALS: &str = "export AWS_ACCESS_KEY_ID=me AWS_SECRET_ACCESS_KEY=a-secret";

fn upgrade(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("an upgrade reboots each node, but never the owner");
    let project = site.operator.project();
    let mut command = site
        .operator
        .command("upgrade --yes --bake 2s --in-place")?;
    command.arg("echo {name} >next; mv next reboot; exit 255");
    let mut upgrade = Process::spawn("upgrade", command, &project.join("upgrade.log"))?;
    let log = || fs::read_to_string(project.join("upgrade.log")).unwrap_or_default();
    for _ in 0..3 {
        let next = wait::until("the next node is updated", WITHIN * 2, || {
            Ok(fs::read_to_string(project.join("reboot"))?)
        });
        let node = next.with_context(log)?.trim().to_owned();
        fs::remove_file(project.join("reboot"))?;
        ensure!(site.owner()? != node, "{}", log());
        site.guest(&node).sh("sync")?;
        site.power_off(&node)?;
        site.has_all_rows()?;
        site.power_on(&node)?;
    }
    ensure!(
        upgrade.exit(WITHIN).with_context(log)?.success(),
        "{}",
        log()
    );
    eprintln!("{}", log());
    site.heals().map(drop)
}

fn lose_standby(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("a standby that stays away is replaced");
    let (_, standby) = site.in_sync()?;
    let third = site.third()?;
    site.power_off(&standby)?;
    site.has_all_rows()?;
    site.pause_writers(true)?;
    wait::sleep("the cluster waits for the standby", Duration::from_mins(9));
    site.pause_writers(false)?;
    site.until("the third node is the standby", |volume| {
        volume["replication"]["standby"] == third
    })?;
    site.power_on(&standby)?;
    site.heals().map(drop)
}

fn replace_owner(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase("the owner's machine is replaced by a blank one with the same name and address");
    let (owner, _) = site.in_sync()?;
    let guest = site
        .guests
        .iter_mut()
        .find(|guest| guest.name() == owner)
        .unwrap();
    guest.sh("sync")?;
    guest.power_off()?;
    guest.power_on()?;
    guest.sh("rm -r /var/lib/swarmer /var/lib/docker")?;
    site.fails_over_from(&owner)?;
    site.guest(&owner).start_services()?;
    site.import_image(site.guest(&owner))?;
    site.heals().map(drop)
}

fn restore(site: &mut Site, phases: &Phases) -> Result<()> {
    phases.phase(
        "the cluster is restored on its emptied machines, and the volume is replicated again",
    );
    let buckets = site.operator.project().join("buckets");
    fs::create_dir_all(buckets.join("backups"))?;
    let mut s3 = site
        .lab
        .command(&binary::target_directory()?.join(S3).to_string_lossy());
    s3.args("--port 10.77.0.1:7070 --access me --secret a-secret posix".split(' '))
        .arg(&buckets);
    let _s3 = Process::spawn("s3", s3, &buckets.with_extension("log"))?;
    site.pause_writers(true)?;
    let script = format!(
        "{CREDENTIALS}; swarmer backup to {REPOSITORY} >/dev/null; swarmer backup now >/dev/null; swarmer backup key"
    );
    let key = site.guests[0].sh(&script)?;
    let old_standby = site.in_sync()?.1;
    // An owner without its standby and the quorum freezes the volume, and its `sync` would never end.
    for guest in &site.guests {
        guest.sh("sync")?;
    }
    for guest in &mut site.guests {
        guest.power_off()?;
        guest.power_on()?;
        // The replicas stay, and must not be mistaken for the restored volume's.
        guest.sh("rm -r /var/lib/swarmer; find /var/lib/docker -mindepth 1 -maxdepth 1 ! -name swarmer-volumes -exec rm -r {} +")?;
    }
    let first = &site.guests[0];
    first.sh("touch /run/agent-waits")?;
    first.start_services()?;
    site.import_image(first)?;
    let report = first.sh(&format!(
        "{CREDENTIALS} SWARMER_RECOVERY_KEY={}
        swarmer restore {REPOSITORY} --yes 2>&1 | while read -r line; do
            echo \"$line\"
            case $line in *'Start the agent now'*) rm /run/agent-waits ;; esac
        done",
        key.lines().next().unwrap_or_default()
    ))?;
    eprintln!("{report}");
    // The restored Swarm knows the first server under the address of the one that made the backup.
    let mut others = Vec::from_iter(&site.guests[1..]);
    others.sort_by_key(|guest| report.contains(&format!("the address {} until", guest.address())));
    for guest in others {
        guest.start_services()?;
        site.import_image(guest)?;
        let is_ready = format!("sleep 2; docker node ls | grep '{} .*Ready'", guest.name());
        wait::until("the server is in the Swarm", WITHIN, || first.sh(&is_ready))?;
    }
    site.pause_writers(false)?;
    // The new servers may stay Swarm workers, because correcting that address needs nftables, which this kernel lacks.
    site.in_sync()?;
    site.has_all_rows()?;
    let aside = format!("sleep 1; ls {FILES}/aside-replica-*/disk.img");
    wait::until("the old replica is set aside", WITHIN, || {
        site.guest(&old_standby).sh(&aside)
    })
    .map(drop)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_volume_stays_replicated_through_an_upgrade_and_the_loss_of_its_standby() -> Result<()> {
    let phases = Phases::of("three machines run PostgreSQL");
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        upgrade(site, &phases)?;
        lose_standby(site, &phases)
    })
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_restored_cluster_replicates_its_volume_again() -> Result<()> {
    let phases = Phases::of("three machines run PostgreSQL");
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        replace_owner(site, &phases)?;
        restore(site, &phases)
    })
}
