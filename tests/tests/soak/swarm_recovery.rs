//! The long tests that belong to [`crate::docker::swarm_recovery`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::Cluster;
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::process;
use harness::swarm;
use harness::wait;

use crate::docker::swarm_recovery::{
    JOINS_WITHIN, REVIVED_WITHIN, cluster, containers, create_sleeper, has_nodes, snapshot_time,
    unix_millis, wait_copied, wait_recovery_event, wait_revived, wait_whole, wipe,
};

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_failed_recovery_starts_again_from_the_survivors_state() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("the last manager loses its state while it recovers the Swarm");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    let container = containers(&cluster, "w1")?;
    phases.phase("two managers lose their Swarm state, before a snapshot has the service");
    let lost = Instant::now();
    wipe(&cluster, &["s1", "s2"])?;
    cluster.wait("s3 has stored its own state", REVIVED_WITHIN, || {
        nft(&cluster, "s3", "list table inet swarmer-fence")?;
        let age = Duration::from_millis(unix_millis()?.saturating_sub(snapshot_time(&cluster)?));
        ensure!(age < Duration::from_secs(30), "the snapshot is {age:?} old");
        Ok(())
    })?;
    phases.phase("s3 loses its Swarm state, too");
    wipe(&cluster, &["s3"])?;
    wait_revived(&cluster, &phases, lost, &container)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_manager_that_was_promoted_just_before_the_loss_recovers_the_swarm() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("the only survivor is a manager that no agent has seen as one");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    let container = containers(&cluster, "w1")?;
    let inspect = |through: &str, node: &str, format: &str| {
        let engine = cluster.engine(through);
        engine.docker(&["node", "inspect", node, "--format", format])
    };
    let mut servers = ["s1", "s2", "s3"];
    servers.sort_by_key(|node| inspect("s1", node, "{{.ManagerStatus.Leader}}").ok());
    let [survivor, other, leader] = servers;
    phases.phase(&format!(
        "{survivor} is promoted again, and then the agent on {leader} is paused"
    ));
    cluster
        .engine(leader)
        .docker(&["node", "demote", survivor])?;
    cluster.wait("the promotion has begun", JOINS_WITHIN, || {
        ensure!(inspect(leader, survivor, "{{.Spec.Role}}")?.contains("manager"));
        Ok(())
    })?;
    cluster.node(leader).pause()?;
    let create = "service create -d --no-resolve-image --name newer --replicas 0 busybox:test";
    cluster.wait(
        "the new manager has accepted a service",
        JOINS_WITHIN,
        || {
            has_nodes(&cluster, survivor, 3, 4)?;
            cluster
                .engine(survivor)
                .docker(&Vec::from_iter(create.split(' ')))
        },
    )?;
    wait::sleep("the new manager stores the service", Duration::from_secs(3));
    let lost = Instant::now();
    wipe(&cluster, &[leader, other])?;
    cluster.node(leader).resume()?;
    wait_revived(&cluster, &phases, lost, &container)?;
    let services = cluster.engine(survivor).docker(&["service", "ls"])?;
    ensure!(services.contains("newer"), "{services}");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_manager_that_has_not_received_the_state_does_not_recover_the_swarm() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).in_lab(&lab).docker().prepare()?;
    cluster.engine("s2").kill()?;
    cluster.engine("s3").kill()?;
    cluster.start_all()?;
    cluster.wait("s1 manages the Swarm", JOINS_WITHIN, || {
        has_nodes(&cluster, "s1", 1, 1)
    })?;
    create_sleeper(&cluster, "s1")?;
    wait_copied(&cluster)?;
    cluster.engine("s2").power_on()?;
    // A new manager creates its log when the leader has accepted it. In most runs, the power cut precedes the state.
    let promoted = "until [ -d /var/lib/docker/swarm/raft/wal-v3-encrypted ]; do sleep 0.01; done";
    let mut waiting = cluster.node("s2").command("timeout");
    process::run(waiting.args(["180", "sh", "-c", promoted]))?;
    cluster.power_off("s1")?;
    cluster.engine("s3").power_on()?;
    cluster.replace("s1")?;
    cluster.wait("three engines manage the Swarm", REVIVED_WITHIN, || {
        has_nodes(&cluster, "s3", 3, 3)
    })?;
    let services = swarm::services(cluster.node("s3"))?;
    ensure!(services.len() == 1, "{services:?}");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_swarm_without_any_manager_is_revived_from_a_copy() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("all managers lose the Swarm's state");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    wait_copied(&cluster)?;
    let docker = |arguments: &[&str]| cluster.engine("s3").docker(arguments).map(drop);
    // No other change follows this one, so the managers have not written that it is committed.
    docker(&["config", "create", "last", "/etc/passwd"])?;
    wait_copied(&cluster)?;
    let container = containers(&cluster, "w1")?;
    phases.phase("three managers lose their Swarm state");
    let lost = Instant::now();
    wipe(&cluster, &["s1", "s2", "s3"])?;
    wait_revived(&cluster, &phases, lost, &container)?;
    docker(&["config", "inspect", "last"])
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_swarm_whose_managers_were_replaced_too_fast_is_revived() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("all servers are replaced before a new engine manages the Swarm");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    wait_copied(&cluster)?;
    let container = containers(&cluster, "w1")?;
    for name in ["s1", "s2", "s3"] {
        phases.phase(&format!(
            "{name} is replaced, but its new engine does not start"
        ));
        cluster.power_off(name)?;
        cluster.replace(name)?;
        cluster.engine(name).kill()?;
        cluster.wait("three servers vote", JOINS_WITHIN, || {
            let members = process::run(&mut cluster.swarmer(name, &["members"])?)?;
            let votes = |line: &&str| line.contains("voter") || line.contains("leader");
            let voters = members.lines().filter(votes);
            ensure!(voters.count() == 3, "{members}");
            Ok(())
        })?;
    }
    phases.phase("no manager is left, and the new engines start");
    let lost = Instant::now();
    for name in ["s1", "s2", "s3"] {
        cluster.engine(name).power_on()?;
    }
    wait_revived(&cluster, &phases, lost, &container)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_worker_that_tries_only_former_managers_finds_the_recovered_swarm() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    wipe(&cluster, &["s1", "s2"])?;
    // The rule precedes NAT, so it stops only direct connections. It also keeps s1 and s2 from becoming managers.
    let survivor = cluster.node("s3").address();
    let block = format!(
        "table inet test {{ chain out {{ type filter hook output priority -310; \
         ip daddr {survivor} tcp dport 2377 reject with tcp reset; }}; }}"
    );
    for node in ["s1", "s2", "w1"] {
        nft(&cluster, node, &block)?;
    }
    wait_recovery_event(&cluster)?;
    cluster.wait("s3 and w1 are ready", JOINS_WITHIN, || {
        has_nodes(&cluster, "s3", 1, 2)
    })
}

/// Makes a Swarm on the engine of `node`, as a person would, and returns its id.
fn make_swarm(cluster: &Cluster, node: &str) -> Result<String> {
    let address = cluster.node(node).address().to_string();
    cluster.wait("docker swarm init", JOINS_WITHIN, || {
        // Its agent may just be trying to join the lost one.
        let engine = cluster.engine(node);
        let _ = engine.docker(&["swarm", "leave", "--force"]);
        engine.docker(&["swarm", "init", "--advertise-addr", &address])
    })?;
    swarm_of(cluster, node)
}

/// The id of the Swarm that the engine of `node` manages.
fn swarm_of(cluster: &Cluster, node: &str) -> Result<String> {
    let format = ["info", "--format", "{{with .Swarm.Cluster}}{{.ID}}{{end}}"];
    Ok(cluster.engine(node).docker(&format)?.trim().to_owned())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_swarm_that_a_person_made_is_adopted() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("all managers are lost, and a person makes a new Swarm");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    wait_copied(&cluster)?;
    wipe(&cluster, &["s1", "s2", "s3"])?;
    phases.phase("all managers have lost their Swarm state");
    let by_hand = make_swarm(&cluster, "s2")?;
    create_sleeper(&cluster, "s2")?;
    phases.phase("docker swarm init on s2, and the service is there again");
    wait_whole(&cluster)?;
    ensure!(swarm_of(&cluster, "s3")? == by_hand, "it is another one");
    phases.phase("all engines are in that Swarm");

    phases.phase("the same again, but without the service: only a command makes it the cluster's");
    wipe(&cluster, &["s1", "s2", "s3"])?;
    let other = make_swarm(&cluster, "s1")?;
    let command = ["swarm", "adopt", "s1"];
    let asked = process::output(&mut cluster.swarmer("s3", &command)?)?;
    let asked = process::printed(&asked);
    ensure!(asked.contains("--yes"), "{asked}");
    let socket = cluster.node("s3").settings().data_dir.join("swarmer.sock");
    let socket = socket.display().to_string();
    let command = [&command[..], &["--yes", "--socket", &socket]].concat();
    // The leader hears of it within seconds.
    cluster.wait("s1's Swarm is adopted", JOINS_WITHIN, || {
        wait::briefly(Duration::from_secs(1));
        process::run(&mut cluster.swarmer("s3", &command)?).map(drop)
    })?;
    wait_whole(&cluster)?;
    ensure!(swarm_of(&cluster, "s3")? == other, "it is another one");
    phases.phase("all engines are in that Swarm");
    Ok(())
}

/// Drops what the engines of the servers send one another; their agents are not affected.
const CUT: &str = "add table inet cut; \
    add chain inet cut out { type filter hook output priority 0; }; \
    add rule inet cut out oif != lo tcp dport 2377 drop; \
    add rule inet cut out oif != lo tcp sport 2377 drop";
/// Signals the engine of the machine that it runs on.
const SIGNAL_ENGINE: &str = "for process in /proc/[0-9]*; do \
    if [ \"$(cat $process/comm 2>/dev/null)\" = dockerd ] && \
       [ \"$(readlink $process/ns/net)\" = \"$(readlink /proc/self/ns/net)\" ]; \
    then kill -$0 ${process#/proc/}; fi; done";

fn signal_engine(cluster: &Cluster, node: &str, signal: &str) -> Result<()> {
    let mut script = cluster.node(node).command("sh");
    process::run(script.args(["-c", SIGNAL_ENGINE, signal])).map(drop)
}

fn nft(cluster: &Cluster, node: &str, command: &str) -> Result<()> {
    process::run(cluster.node(node).command("nft").arg(command)).map(drop)
}

/// The engine of s1 forgets the Swarm, and no engine reaches another.
fn lose_quorum(cluster: &Cluster) -> Result<()> {
    cluster.engine("s1").kill()?;
    let wipe = ["-rf", "/var/lib/docker/swarm"];
    process::run(cluster.node("s1").command("rm").args(wipe))?;
    for node in ["s1", "s2", "s3"] {
        nft(cluster, node, CUT)?;
    }
    cluster.engine("s1").resume()
}

/// The one of `nodes` that shuts its engine's Swarm ports first.
fn first_shut<'a>(cluster: &Cluster, nodes: &[&'a str]) -> Result<&'a str> {
    let begun = Instant::now();
    while begun.elapsed() < REVIVED_WITHIN {
        let shut = |node: &&&str| nft(cluster, node, "list table inet swarmer-fence").is_ok();
        if let Some(node) = nodes.iter().find(shut) {
            return Ok(node);
        }
    }
    bail!("nobody shuts its ports")
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_reviver_that_was_paused_does_no_harm_when_it_wakes() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases =
        Phases::of("a server is paused while it revives the Swarm, so another one does it");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).in_lab(&lab).docker().start()?;
    let all_manage = |through: &str| has_nodes(&cluster, through, 3, 3);
    cluster.wait("three engines manage the Swarm", JOINS_WITHIN, || {
        all_manage("s3")
    })?;
    // By then the agents have recorded that s3 is a manager, too.
    wait_copied(&cluster)?;

    phases.phase("s1 loses its Swarm state, and no engine reaches another");
    lose_quorum(&cluster)?;
    let paused = first_shut(&cluster, &["s2", "s3"])?;
    cluster.node(paused).pause()?;
    signal_engine(&cluster, paused, "STOP")?;
    phases.phase(&format!("{paused} has shut its ports, and is paused"));
    let other = if paused == "s2" { "s3" } else { "s2" };
    cluster.wait("the other one revives the Swarm", REVIVED_WITHIN, || {
        swarm::services(cluster.node(other)).map(drop)
    })?;
    phases.phase(&format!("{other} has revived the Swarm"));
    for node in ["s1", "s2", "s3"] {
        nft(&cluster, node, "delete table inet cut")?;
    }
    let create = "service create -d --no-resolve-image --name newer --replicas 0 busybox:test";
    let create: Vec<&str> = create.split(' ').collect();
    cluster.engine(other).docker(&create)?;

    phases.phase("the paused engine wakes, and later its agent");
    signal_engine(&cluster, paused, "CONT")?;
    wait::sleep("its agent still sleeps", Duration::from_secs(15));
    cluster.node(paused).resume()?;
    cluster.wait(
        "three engines manage the newer Swarm",
        REVIVED_WITHIN,
        || {
            all_manage(other)?;
            let services = cluster.engine(paused).docker(&["service", "ls"])?;
            ensure!(services.contains("newer"), "{services}");
            Ok(())
        },
    )
}
