//! The off-site backup on a mounted directory: plain restic, damage, retention and a takeover.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::phases::Phases;

use super::{docker, is_possible, is_refused, sh, start, status_says, swarmer, until};

/// Docker's directory is a file system of its own, and the agent's unit may write to it.
const REPOSITORY: &str = "/var/lib/docker/offsite";

fn restic(cluster: &Cluster, repository: &str, key: &str, words: &str) -> Result<String> {
    let key = key.trim();
    let line = format!("RESTIC_PASSWORD={key} restic --no-cache --quiet -r {repository} {words}");
    sh(cluster, "s1", &line)
}

/// Records another cluster as the repository's owner. The command `backup` must then fail and change nothing.
pub(super) fn stops_after_a_takeover(
    cluster: &Cluster,
    repository: &str,
    key: &str,
    backup: &str,
) -> Result<()> {
    let tags = "swarmer-owner,claim=9,cluster=00000000-0000-0000-0000-000000000001,epoch=0.0.0";
    let claim = format!("backup --host swarmer-owner --tag {tags} {repository}/config");
    restic(cluster, repository, key, &claim)?;
    let files = || sh(cluster, "s1", &format!("find {repository} -type f | sort"));
    let before = files()?;
    is_refused(cluster, backup, "belongs to another cluster")?;
    ensure!(
        files()? == before,
        "the former owner changed the repository"
    );
    status_says(cluster, "belongs to another cluster").map(drop)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_off_site_backup_is_repaired_expires_and_stops_after_a_takeover() -> Result<()> {
    let name = "the_off_site_backup_is_repaired_expires_and_stops_after_a_takeover";
    if !is_possible(name, &[]) {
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
