//! A Swarm that lost most of its managers for good comes back on one that is left.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::Cluster;
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::process;
use harness::swarm;
use harness::wait;

/// For engines to start, join and elect a leader, on two busy cores.
const JOINS_WITHIN: Duration = Duration::from_secs(180);
/// A minute of silence, then the revival.
const REVIVED_WITHIN: Duration = Duration::from_secs(300);

/// Fails unless the engine on `through` sees `managers` that work, and `ready` nodes in all.
fn has_nodes(cluster: &Cluster, through: &str, managers: usize, ready: usize) -> Result<()> {
    let format = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
    let list = ["node", "ls", "--format", format];
    let listed = cluster.engine(through).docker(&list)?;
    let count = |word: &str| listed.lines().filter(|line| line.contains(word)).count();
    let found = (count("Leader") + count("Reachable"), count(" Ready"));
    ensure!(found == (managers, ready), "{listed}");
    Ok(())
}

/// The containers that run on `node`.
fn containers(cluster: &Cluster, node: &str) -> Result<String> {
    cluster.engine(node).docker(&["ps", "-q", "--no-trunc"])
}

/// Three servers and a worker, and a service with a task on each.
fn cluster(lab: &Arc<Lab>) -> Result<Cluster> {
    let cluster = Cluster::of(3).workers(1).in_lab(lab).docker().start()?;
    wait_whole(&cluster)?;
    for node in ["s1", "s2", "s3", "w1"] {
        cluster.engine(node).import_busybox("busybox:test")?;
    }
    create_sleeper(&cluster, "s3")?;
    wait_runs(&cluster, &["s1", "s2", "s3", "w1"])?;
    Ok(cluster)
}

fn create_sleeper(cluster: &Cluster, through: &str) -> Result<()> {
    let create = "service create -d --no-resolve-image --name sleeper --mode global busybox:test";
    let create: Vec<&str> = create.split(' ').chain(["sleep", "3600"]).collect();
    cluster.engine(through).docker(&create).map(drop)
}

fn wait_whole(cluster: &Cluster) -> Result<()> {
    let what = "three of four engines manage the Swarm";
    cluster.wait(what, REVIVED_WITHIN, || has_nodes(cluster, "s3", 3, 4))
}

/// Waits until each of `nodes` runs a container.
fn wait_runs(cluster: &Cluster, nodes: &[&str]) -> Result<()> {
    cluster.wait("the service runs", JOINS_WITHIN, || {
        for node in nodes {
            ensure!(
                !containers(cluster, node)?.trim().is_empty(),
                "not on {node}"
            );
        }
        Ok(())
    })
}

/// The engines of `nodes` lose their Swarm state, all at once.
fn wipe(cluster: &Cluster, nodes: &[&str]) -> Result<()> {
    for node in nodes {
        cluster.engine(node).kill()?;
    }
    for node in nodes {
        let wipe = ["-rf", "/var/lib/docker/swarm"];
        process::run(cluster.node(node).command("rm").args(wipe))?;
        cluster.engine(node).power_on()?;
    }
    Ok(())
}

/// Waits until the Swarm has its managers and its service again, and the worker still its container.
fn wait_revived(cluster: &Cluster, phases: &Phases, lost: Instant, container: &str) -> Result<()> {
    let again = |what: &str| {
        phases.phase(&format!(
            "{what}, {:.0} s after the loss",
            lost.elapsed().as_secs_f64()
        ))
    };
    // A leader that has lost its quorum goes on answering for some seconds.
    cluster.wait("the Swarm is recovered", REVIVED_WITHIN, || {
        let events = process::run(&mut cluster.swarmer("s3", &["why"])?)?;
        ensure!(events.contains("the Swarm was recovered"), "{events}");
        Ok(())
    })?;
    cluster.wait("the Swarm has its service", REVIVED_WITHIN, || {
        let mut servers = cluster.servers();
        let services = servers.find_map(|server| swarm::services(server).ok());
        let services = services.unwrap_or_default();
        ensure!(
            services.iter().any(|service| service.name == "sleeper"),
            "{services:?}"
        );
        Ok(())
    })?;
    again("the Swarm is back with its service");
    wait_whole(cluster)?;
    again("three engines manage it");
    let now = containers(cluster, "w1")?;
    ensure!(now == container, "w1 ran {container}, and runs {now}");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_one_manager_revives_the_swarm_with_its_services() -> Result<()> {
    let name = "s4_one_manager_revives_the_swarm_with_its_services";
    if !needs::met(name, lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases =
        Phases::of("two of three engines lose the Swarm's state, and the third one goes on");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    let container = containers(&cluster, "w1")?;
    phases.phase("two managers lose their Swarm state");
    let lost = Instant::now();
    wipe(&cluster, &["s1", "s2"])?;
    wait_revived(&cluster, &phases, lost, &container)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_failed_recovery_starts_again_from_the_survivors_state() -> Result<()> {
    let name = "s4_a_failed_recovery_starts_again_from_the_survivors_state";
    if !needs::met(name, lab::ENGINE_NEEDS) {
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
fn s4_a_swarm_without_any_manager_is_revived_from_a_copy() -> Result<()> {
    let name = "s4_a_swarm_without_any_manager_is_revived_from_a_copy";
    if !needs::met(name, lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("all managers lose the Swarm's state");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab)?;
    wait_copied(&cluster)?;
    let container = containers(&cluster, "w1")?;
    phases.phase("three managers lose their Swarm state");
    let lost = Instant::now();
    wipe(&cluster, &["s1", "s2", "s3"])?;
    wait_revived(&cluster, &phases, lost, &container)
}

/// Waits until the newest copy of the Swarm's state has its service.
pub(crate) fn wait_copied(cluster: &Cluster) -> Result<()> {
    // A copy follows the last change within seconds.
    let now = unix_millis()?;
    cluster.wait("the Swarm's state is copied", JOINS_WITHIN, || {
        ensure!(snapshot_time(cluster)? > now, "the copy is older");
        Ok(())
    })
}

/// When the newest snapshot of the Swarm's state was taken, in Unix milliseconds.
fn snapshot_time(cluster: &Cluster) -> Result<u64> {
    let status = process::output(&mut cluster.swarmer("s3", &["status", "--json"])?)?;
    let status: serde_json::Value = serde_json::from_slice(&status.stdout)?;
    let time = status["swarm"]["copy"][1].as_u64();
    time.with_context(|| format!("no snapshot in {status}"))
}

fn unix_millis() -> Result<u64> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    Ok(u64::try_from(now.as_millis())?)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s4_a_swarm_whose_managers_were_replaced_too_fast_is_revived() -> Result<()> {
    let name = "s4_a_swarm_whose_managers_were_replaced_too_fast_is_revived";
    if !needs::met(name, lab::ENGINE_NEEDS) {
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
    let name = "s4_a_swarm_that_a_person_made_is_adopted";
    if !needs::met(name, lab::ENGINE_NEEDS) {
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
    let name = "s4_a_reviver_that_was_paused_does_no_harm_when_it_wakes";
    if !needs::met(name, lab::ENGINE_NEEDS) {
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
