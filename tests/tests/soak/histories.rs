//! The long tests that belong to [`crate::cluster::histories`].

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::faults::rounds;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::printed;

use crate::cluster::histories::{CHECKER, checked};

#[test]
#[ignore = "takes minutes: make soak"]
fn r6_histories_are_linearizable() -> Result<()> {
    if !needs::met("r6_histories_are_linearizable", &[Need::Target(CHECKER)]) {
        return Ok(());
    }
    let phases = Phases::of("eight clients read and write while servers are killed and paused");
    let cluster = Cluster::of(3).workers(1).start()?;
    let found = checked(&cluster, "", rounds(20, 100) as u64)?;
    ensure!(found.status.success(), "{}", printed(&found));
    phases.phase("the checker notices stale reads");
    let found = printed(&checked(&cluster, "stale", 3)?);
    ensure!(found.contains("is Illegal"), "{found}");
    Ok(())
}
