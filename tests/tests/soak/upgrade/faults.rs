//! Rolls during which the leader, the node in hand and the command itself are killed: each goes on until every
//! node has the new system, or says why not.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::faults::{Faults, rounds};
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::{Cluster, binary, ledger, wait};

use crate::docker::upgrade::{Cloud, WRITERS, versions};

/// A machine that was killed starts again.
const REBOOT: Duration = Duration::from_secs(2);
/// Longer than most steps of a roll of three machines.
const WITHIN_SECONDS: u64 = 25;

#[derive(Clone, Copy, Debug)]
enum Killed {
    Leader,
    /// One that has just joined, or is about to leave.
    AnyNode,
    Command,
}

/// Kills a node's agent, which starts again as a machine's does.
fn kill(cluster: &Cluster, which: Killed, faults: &mut Faults) -> Result<()> {
    let running: Vec<_> = cluster
        .nodes()
        .iter()
        .filter(|node| node.is_running())
        .collect();
    let node = match which {
        Killed::Leader => cluster.leader()?,
        _ if running.is_empty() => bail!("no node runs"),
        _ => *faults.one_of(&running),
    };
    eprintln!("    {} is killed ({which:?})", node.name());
    node.kill()?;
    wait::sleep("the machine boots", REBOOT);
    node.start()
}

/// Up to today's program and back to the old one, again and again.
fn roll_and_kill(phases: &Phases, cloud: &Cloud<'_>, old: &Path, count: usize) -> Result<()> {
    let cluster = cloud.cluster;
    let faults = Mutex::new(Faults::from_environment());
    let ledger = ledger::while_writing(cluster, 3 * WRITERS, |_| {
        for round in 1..=count {
            let is_back = round % 2 == 0;
            let program = is_back.then_some(old);
            cloud.old_engine.store(is_back, Ordering::Relaxed);
            let mut own = Faults::seeded(faults.lock().expect("no panic").number());
            let which = *own.one_of(&[Killed::Leader, Killed::AnyNode, Killed::Command]);
            let after = Duration::from_millis(own.below(WITHIN_SECONDS * 1000));
            phases.phase(&format!(
                "roll {round}: {which:?} after {} ms",
                after.as_millis()
            ));
            let before = versions(cluster)?;
            let (mut code, mut output) = match which {
                Killed::Command => cloud.upgrade_for(program, &[], after)?,
                which => thread::scope(|scope| {
                    let killer = scope.spawn(|| {
                        wait::sleep("the roll goes on", after);
                        kill(cluster, which, &mut own)
                    });
                    let rolled = cloud.upgrade(program, &[], None);
                    killer.join().expect("no panic")?;
                    rolled
                })?,
            };
            // A person who reads why it stands lets it go on.
            for _ in 0..3 {
                if code == Some(0) {
                    break;
                }
                eprintln!("    {}", output.lines().last().unwrap_or_default());
                cluster.wait_serving()?;
                // It may have been killed before it began.
                let never = output.contains("no upgrade has been started");
                let act: &[&str] = if never { &[] } else { &["resume"] };
                (code, output) = cloud.upgrade(program, act, None)?;
            }
            ensure!(code == Some(0), "{code:?}: {output}");
            cluster.wait(
                "every node has the new system",
                crate::docker::upgrade::SETTLES_WITHIN,
                || {
                    let now = versions(cluster)?;
                    let is_new = |version: &String| !before.contains(version);
                    ensure!(
                        now.len() == 4 && now.iter().all(is_new),
                        "{before:?}, then {now:?}"
                    );
                    Ok(())
                },
            )?;
        }
        Ok(())
    })?;
    phases.phase(&format!(
        "{} acknowledged writes, without one for {} ms at most",
        ledger.acknowledged(),
        ledger.longest_pause().as_millis()
    ));
    cluster.wait_serving()?;
    for node in cluster.nodes() {
        ledger
            .check(node, "consistent")
            .with_context(|| node.name().to_owned())?;
    }
    Ok(())
}

#[test]
#[ignore = "takes many minutes: make soak"]
fn rolls_go_on_whoever_is_killed() -> Result<()> {
    let phases = Phases::of("rolls go on whoever is killed");
    let old = binary::previous_release()?;
    let cluster = Cluster::of(3).workers(1).prepare()?;
    cluster.run_with(Some(&old));
    cluster.start_all()?;
    cluster.wait_serving()?;
    roll_and_kill(&phases, &Cloud::of(&cluster, None)?, &old, rounds(3, 20))
}

#[test]
#[ignore = "takes many minutes: make soak"]
fn rolls_of_a_swarm_go_on_whoever_is_killed() -> Result<()> {
    let needed = [lab::ENGINE_NEEDS, &[lab::IMAGE_ENGINE]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("rolls of a Swarm with real engines go on whoever is killed");
    let old = binary::previous_release()?;
    let lab = Arc::new(Lab::new()?);
    let cluster = super::swarm::old_swarm(&lab, Some(&old))?;
    roll_and_kill(
        &phases,
        &Cloud::of(&cluster, Some(&lab))?,
        &old,
        rounds(2, 4),
    )
}
