//! The long tests that belong to [`crate::docker::volumes::offsite`].

use anyhow::{Result, ensure};
use harness::phases::Phases;

use crate::docker::volumes::{
    docker, is_possible, is_refused, sh, start, status_says, swarmer, until,
};

use crate::docker::volumes::offsite::{restic, stops_after_a_takeover};

/// Docker's directory is a file system of its own, and the agent's unit may write to it.
const REPOSITORY: &str = "/var/lib/docker/offsite";

#[test]
#[ignore = "takes minutes: make soak"]
fn the_off_site_backup_is_repaired_expires_and_stops_after_a_takeover() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("an off-site repository is damaged, and later taken over");
    let cluster = start(1, 0)?;
    let fill = "docker volume create files; cd /var/lib/docker/volumes/files/_data; \
        head -c 3M /dev/urandom > table; echo first > orders";
    sh(&cluster, "s1", fill)?;
    docker(
        &cluster,
        "service create -d --no-resolve-image --name files --replicas 0 --mount source=files,target=/data --constraint node.labels.volume.files==here none",
    )?;
    until(&cluster, "the volume is pinned", || {
        swarmer(&cluster, "volume backup files")
    })?;
    is_refused(&cluster, "backup to /mnt/share", "was not saved")?;
    ensure!(swarmer(&cluster, "backup ls")?.contains("no off-site backup"));

    phases.phase("plain restic opens the backup with the printed key");
    let printed = swarmer(&cluster, &format!("backup to {REPOSITORY}"))?;
    let key = swarmer(&cluster, "backup key")?;
    ensure!(printed.contains(key.trim()));
    let restic = |words| restic(&cluster, REPOSITORY, &key, words);
    ensure!(restic("dump latest --host swarmer /data/orders")?.trim() == "first");

    phases.phase("a pack disappears, and the next backup stores its data again");
    let delete = format!("find {REPOSITORY}/data -type f -size +2M -delete");
    sh(&cluster, "s1", &delete)?;
    is_refused(&cluster, "backup verify", "the repository is damaged")?;
    swarmer(&cluster, "backup now")?;
    ensure!(swarmer(&cluster, "backup verify")?.contains("volume files: 3 MB"));
    status_says(&cluster, "was damaged and has been repaired")?;

    phases.phase("old backups expire together with their volume snapshots");
    for _ in 0..5 {
        // The backups of an unchanged volume would share one snapshot.
        sh(
            &cluster,
            "s1",
            "echo next >>/var/lib/docker/volumes/files/_data/orders",
        )?;
        swarmer(&cluster, "volume backup files")?;
        swarmer(&cluster, "backup now")?;
    }
    let listed = swarmer(&cluster, "backup ls")?;
    let kept = listed.lines().filter(|row| row.ends_with("ok")).count();
    // The last backup of the previous hour also stays.
    ensure!((4..=5).contains(&kept), "{listed}");
    let snapshots = restic("snapshots --json --host swarmer")?;
    ensure!(snapshots.matches("\"short_id\"").count() == kept);

    phases.phase("another cluster takes the repository over");
    stops_after_a_takeover(&cluster, REPOSITORY, &key, "backup now")
}
