//! A volume takes over a repository that another cluster owns and that has another key.

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::process::{output, printed};

use super::{docker, is_refused, sh, swarmer, until, words};

/// `key` opens `repository`, which the volume `files` has used. One of its backups contains the file `table`.
pub(super) fn adopt_and_restore(cluster: &Cluster, repository: &str, key: &str) -> Result<()> {
    let listed = swarmer(cluster, "volume ls files")?;
    let mut rows = listed.lines().map(words);
    let with_table = rows.find(|row| row.ends_with(&["3", "MB", "1", "ok"]));
    let with_table = with_table.context("no backup has the table")?[0];
    docker(
        cluster,
        "service create -d --no-resolve-image --name renamed --replicas 0 --mount source=renamed,target=/data --constraint node.labels.volume.renamed==here none",
    )?;
    until(cluster, "the volume is pinned", || {
        swarmer(cluster, "volume backup renamed --every off")
    })?;
    let adopt = |key: &str| {
        let line = ["volume", "adopt", "renamed", repository, "--yes"];
        let mut command = cluster.node("s1").swarmer_as_root(&line)?;
        anyhow::Ok(printed(&output(
            command.env("RESTIC_PASSWORD", key.trim()),
        )?))
    };
    ensure!(adopt(key)?.contains("volume files already uses that repository"));
    swarmer(cluster, "volume unpin files --yes")?;
    ensure!(adopt(key)?.contains("the unpinned volume files would use that repository"));
    swarmer(cluster, "volume forget files --yes")?;
    is_refused(
        cluster,
        &format!("volume backup renamed --to {repository}"),
        "swarmer volume adopt renamed",
    )?;
    ensure!(adopt("another key")?.contains("wrong password"));
    let adopted = adopt(key)?;
    ensure!(adopted.contains("Adopted backups"), "{adopted}");

    // This backup forgets all snapshots that the cluster has not recorded.
    swarmer(cluster, "volume backup renamed")?;
    swarmer(
        cluster,
        &format!("volume restore renamed --backup {with_table} --yes"),
    )?;
    sh(
        cluster,
        "s1",
        "test -s /var/lib/docker/volumes/renamed/_data/table",
    )
    .map(drop)
}
