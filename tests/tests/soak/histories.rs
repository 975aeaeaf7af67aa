//! The long tests that belong to [`crate::cluster::histories`].

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::faults::rounds;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::printed;
use harness::slow_disk::{self, SlowDisk};
use harness::{Cluster, Node};

use crate::cluster::histories::{CHECKER, FAST, Hosts, checked};

#[test]
#[ignore = "takes minutes: make soak"]
fn r6_histories_are_linearizable() -> Result<()> {
    if !needs::met(&[Need::Target(CHECKER)]) {
        return Ok(());
    }
    let phases = Phases::of("eight clients read and write while servers are killed and paused");
    let cluster = Cluster::of(3).workers(1).start()?;
    let found = checked(&cluster, &FAST, "", rounds(20, 100) as u64)?;
    ensure!(found.status.success(), "{}", printed(&found));
    phases.phase("the checker notices stale reads");
    let found = printed(&checked(&cluster, &FAST, "stale", 3)?);
    ensure!(found.contains("is Illegal"), "{found}");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn r6_histories_are_linearizable_on_slow_hosts() -> Result<()> {
    let own = [Need::Target(CHECKER), Need::Program("python3")];
    let needed = [lab::NEEDS, slow_disk::NEEDS, &own].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let _phases = Phases::of("servers are killed and paused, with slow links and slow disks");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(1).in_lab(&lab).prepare()?;
    lab.delay(&["s1", "s2", "s3", "w1"], Duration::from_millis(250))?;
    let disks = RefCell::new(Vec::new());
    let start = |node: &Node| {
        node.start()?;
        let disk = SlowDisk::of(node.pid()?, Duration::from_millis(500))?;
        disks.borrow_mut().push(disk);
        Ok(())
    };
    cluster.nodes().iter().try_for_each(start)?;
    cluster.wait_serving()?;
    let hosts = Hosts {
        slowdown: 3,
        operations: 300,
        restart: &start,
    };
    let found = checked(&cluster, &hosts, "", rounds(15, 50) as u64)?;
    ensure!(found.status.success(), "{}", printed(&found));
    Ok(())
}
