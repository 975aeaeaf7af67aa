//! Helpers for the tests of the off-site backup on a mounted directory.

use anyhow::{Result, ensure};
use harness::Cluster;

use super::{is_refused, sh, status_says};

pub(crate) fn restic(
    cluster: &Cluster,
    repository: &str,
    key: &str,
    words: &str,
) -> Result<String> {
    let key = key.trim();
    let line = format!("RESTIC_PASSWORD={key} restic --no-cache --quiet -r {repository} {words}");
    sh(cluster, "s1", &line)
}

/// Records another cluster as the repository's owner. The command `backup` must then fail and change nothing.
pub(crate) fn stops_after_a_takeover(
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
