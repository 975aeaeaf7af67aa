//! The long tests that belong to [`crate::docker::two_versions`].

use std::path::Path;

use anyhow::{Result, ensure};
use harness::binary;
use harness::phases::Phases;
use harness::process::run;

use crate::docker::volumes::{self, shop::Shop};

use crate::docker::two_versions::becomes;

/// Version 0.1.0 has no pinned volumes.
#[test]
#[ignore = "needs target/swarmer-0.2.0: make soak"]
fn pinned_data_moves_between_version_0_2_0_and_todays() -> Result<()> {
    if !volumes::is_possible("pinned_data_moves_between_version_0_2_0_and_todays", &[]) {
        return Ok(());
    }
    let phases = Phases::of("a volume is moved, backed up and restored between two versions");
    let (old, new) = (binary::swarmer_0_2_0()?, binary::swarmer()?);
    let cluster = volumes::start(1, 1)?;
    let (server, worker) = (cluster.node("s1"), cluster.node("w1"));
    let shop = Shop::deploy(&cluster, "node.platform.os == linux", "--pin")?;
    // The command line always has the worker's version, so it also talks to a server of the other one.
    let swarmer = |program: &Path, line: &str| {
        let mut command = server.command(program);
        run(command.arg("--json").args(line.split(' ')))
    };
    for (on_server, on_worker) in [(&new, &old), (&old, &new)] {
        phases.phase(&format!("the server runs {}", on_server.display()));
        becomes(server, Some(on_server), false)?;
        becomes(worker, Some(on_worker), false)?;
        cluster.wait_serving()?;
        swarmer(on_worker, "status --wait-healthy --nodes 2 --timeout 3m")?;
        for node in ["w1", "s1", "w1"] {
            swarmer(on_worker, &format!("volume move shop_db {node}"))?;
            shop.runs_on(node)?;
        }
        let file = "/var/lib/docker/volumes/shop_db/_data/marker";
        let marker = on_server.display().to_string();
        let sh = |script: String| run(worker.command("sh").args(["-ec", &script]));
        sh(format!("printf %s {marker} >{file}"))?;
        swarmer(on_worker, "volume copy shop_db --every 1h")?;
        sh(format!("rm {file}"))?;
        if on_server == &new {
            // The first restore loses the rows that were written after the backup.
            shop.is_whole_on("w1")?;
        }
        swarmer(on_worker, "volume restore shop_db --yes")?;
        let restored = sh(format!("cat {file}"))?;
        ensure!(restored == marker, "{restored}");
        shop.runs_on("w1")?;
    }
    cluster.still_serves()
}
