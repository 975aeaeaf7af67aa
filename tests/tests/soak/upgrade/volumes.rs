//! Pinned volumes get to the new machines.

use anyhow::{Result, ensure};
use harness::phases::Phases;

use crate::docker::upgrade::{Cloud, done};
use crate::docker::volumes::shop::Shop;
use crate::docker::volumes::{is_possible, start, status_says, swarmer};

#[test]
#[ignore = "takes minutes: make soak"]
fn v2_an_upgrade_takes_the_data_along() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let _phases = Phases::of("all machines are replaced under a service with data");
    let cluster = start(3, 0)?;
    let shop = Shop::deploy(&cluster, "node.platform.os == linux", "--pin")?;
    swarmer(&cluster, "volume backup shop_db")?;
    status_says(&cluster, "health healthy")?;
    let cloud = Cloud::of(&cluster, Some(cluster.net()))?;
    let (code, output) = cloud.upgrade(None, &["--same-versions"], None)?;
    eprint!("{output}");
    ensure!(code == Some(0) && done(&output).len() == 3, "{code:?}");
    ensure!(output.contains("moving volume shop_db"));
    shop.is_whole_on("s")?;
    // The copy is from machines of which none is left.
    swarmer(&cluster, "volume restore shop_db --yes")?;
    shop.runs_on("s")
}
