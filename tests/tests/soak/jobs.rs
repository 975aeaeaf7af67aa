//! The long tests that belong to [`crate::docker::jobs`].

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use harness::faults::{Faults, rounds};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{needs, wait};

use crate::docker::jobs::{
    EVERY_MINUTE, RECORD_RUN, TIMEOUT, deploy, history, recorded_runs, service, start,
};

#[test]
#[ignore = "takes minutes: make soak"]
fn a_job_runs_once_per_minute_while_leaders_die() -> Result<()> {
    let kills = rounds(2, 5);
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a job runs once per minute while leaders die");
    let cluster = start(3, &Arc::new(Lab::new()?))?;
    let mut faults = Faults::from_environment();
    deploy(&cluster, &[service("tick", EVERY_MINUTE, RECORD_RUN)])?;
    for _ in 0..kills {
        // The leader dies before it claims the due time, while it starts the run, or while it collects the result.
        let offset = 59_500 + faults.below(4000);
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_millis();
        let until_kill = (u128::from(offset) + 60_000 - now % 60_000 - 5000) % 60_000 + 5000;
        let until_kill = Duration::from_millis(u64::try_from(until_kill)?);
        wait::sleep("the next due time", until_kill);
        let leader = cluster.wait_leader(TIMEOUT)?;
        phases.phase(&format!("{} dies at {} ms", leader.name(), offset % 60_000));
        leader.kill()?;
        cluster.wait_leader(TIMEOUT)?;
        leader.start()?;
        cluster.wait_serving()?;
    }
    cluster.wait("each due time has run exactly once", TIMEOUT, || {
        let mut runs = history(cluster.node("s1"), "shop_tick")?;
        runs.reverse();
        let due: Vec<u64> = runs.iter().filter_map(|run| run["due"].as_u64()).collect();
        let is_complete = due.windows(2).all(|pair| pair[1] - pair[0] == 60_000);
        let has_succeeded = runs.iter().all(|run| run["state"] == "succeeded");
        ensure!(
            is_complete && has_succeeded && due.len() >= kills,
            "{runs:#?}"
        );
        let names: Vec<_> = runs
            .iter()
            .filter_map(|run| run["service"].as_str())
            .collect();
        let recorded = recorded_runs(&cluster)?;
        ensure!(recorded == names, "{recorded:?}, not {names:?}");
        Ok(())
    })
}
