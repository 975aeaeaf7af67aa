//! The agents join real Docker Engines into one Swarm.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;

/// For engines to start, join and elect a leader, on two busy cores.
const JOINS_WITHIN: Duration = Duration::from_secs(90);

/// `HOSTNAME STATUS MANAGER-STATUS` of each node, according to the manager on `through`.
fn nodes(cluster: &Cluster, through: &str) -> Result<Vec<String>> {
    let format = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
    let listed = cluster
        .engine(through)
        .docker(&["node", "ls", "--format", format])?;
    Ok(listed.lines().map(|line| line.trim().to_owned()).collect())
}

fn is_complete(listed: &[String]) -> Result<()> {
    let ready = listed.iter().filter(|line| line.contains(" Ready")).count();
    let managers = listed
        .iter()
        .filter(|l| l.contains("Leader") || l.contains("Reachable"))
        .count();
    ensure!((listed.len(), ready, managers) == (4, 4, 3), "{listed:?}");
    Ok(())
}

#[test]
fn four_engines_are_one_swarm() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("four engines are one Swarm: three managers, one worker");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(1).in_lab(&lab).docker().start()?;
    phases.phase("the agents join the engines into one Swarm");
    // A node that was just promoted may not answer as a manager yet.
    cluster.wait(
        "according to each manager, three managers and a worker are Ready",
        JOINS_WITHIN,
        || {
            let managers = ["s1", "s2", "s3"];
            let mut output = managers.iter().map(|name| nodes(&cluster, name));
            output.try_for_each(|nodes| is_complete(&nodes?))
        },
    )?;

    phases.phase("a service runs on all of them");
    for name in ["s1", "s2", "s3", "w1"] {
        cluster.engine(name).import_busybox("busybox:test")?;
    }
    let create = [
        "service", "create", "-d", "--name", "sleeper", "--mode", "global",
    ];
    let create = [
        &create[..],
        &["--no-resolve-image", "busybox:test", "sleep", "3600"],
    ]
    .concat();
    cluster.engine("s2").docker(&create)?;
    cluster.wait("every engine runs a task of it", JOINS_WITHIN, || {
        for name in ["s1", "s2", "s3", "w1"] {
            let running = cluster.engine(name).docker(&["ps", "-q"])?;
            ensure!(
                running.lines().count() == 1,
                "{name} runs {:?}",
                running.lines().count()
            );
        }
        Ok(())
    })?;

    phases.phase("a restart of agents does not change the Swarm");
    let before = nodes(&cluster, "s1")?;
    cluster.node("s2").restart()?;
    cluster.node("w1").restart()?;
    cluster.wait_serving()?;
    let after = nodes(&cluster, "s1")?;
    ensure!(
        before.len() == after.len(),
        "before: {before:?}, after: {after:?}"
    );
    is_complete(&after)
}

#[test]
fn s2_an_existing_swarm_is_not_touched() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of(
        "an engine in a Swarm that the agent did not create is not touched, and reported",
    );
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().prepare()?;
    let own = cluster.node("w1").address().to_string();
    cluster
        .engine("w1")
        .docker(&["swarm", "init", "--advertise-addr", &own])?;
    cluster.engine("w1").import_busybox("busybox:test")?;
    let create = [
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "--name",
        "theirs",
    ];
    cluster
        .engine("w1")
        .docker(&[&create[..], &["busybox:test", "sleep", "3600"]].concat())?;
    let id = ["info", "--format", "{{.Swarm.Cluster.ID}}"];
    let before = cluster.engine("w1").docker(&id)?;
    cluster.start_all()?;
    cluster.wait_serving()?;
    phases.phase("the cluster serves; the other Swarm must stay, and the log must say why");
    cluster.wait(
        "the log of w1 reports the other Swarm",
        JOINS_WITHIN,
        || {
            let log = cluster.node("w1").log().to_lowercase();
            ensure!(log.contains("neither created nor joined"), "it does not");
            Ok(())
        },
    )?;
    let after = cluster.engine("w1").docker(&id)?;
    ensure!(
        before == after,
        "the engine was in {before}, and is in {after}"
    );
    Ok(())
}
