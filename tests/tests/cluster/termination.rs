//! Termination notices: a node leaves its cluster, and only then lets its machine end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::amazon::Amazon;
use harness::guestinfo::Guestinfo;
use harness::http::Connection;
use harness::phases::Phases;
use harness::place::Place;
use harness::{Cluster, Node, wait};

/// The agent polls every 5 s; the rest is for leaving, on two busy cores.
const LEAVES_WITHIN: Duration = Duration::from_secs(60);
/// The exit code of an agent that left its cluster.
const LEFT: i32 = 10;

/// Writes until `stop` is set; returns how long the slowest write took.
fn write_until(node: &Node, stop: &AtomicBool) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    let mut number = 0;
    while !stop.load(Ordering::SeqCst) {
        let begun = Instant::now();
        let key = format!("termination/{number}");
        node.kv_put(&key, "a write")
            .with_context(|| format!("{key} failed"))?;
        longest = longest.max(begun.elapsed());
        number += 1;
        wait::briefly(Duration::from_millis(20));
    }
    for number in 0..number {
        let kept = node.kv_get(&format!("termination/{number}"))?;
        ensure!(
            kept.is_some(),
            "termination/{number} was acknowledged and is lost"
        );
    }
    Ok(longest)
}

/// Will hold what `asked` answers to `/v1/status/peers` at the moment when the cloud gets `call`.
fn voters_at(amazon: &Amazon, call: &str, asked: &Node) -> Arc<Mutex<Option<String>>> {
    let voters: Arc<Mutex<Option<String>>> = Arc::default();
    let note = voters.clone();
    let call = call.to_owned();
    let address = asked.http_address();
    amazon.watch(move |made| {
        if made == call {
            let timeout = Duration::from_secs(5);
            let answer = Connection::open(&Place::Loopback, address, timeout)
                .and_then(|mut connection| connection.call("GET", "/v1/status/peers", b""));
            *note.lock().unwrap() = Some(answer.map_or_else(|e| e.to_string(), |a| a.text()));
        }
    });
    voters
}

/// Waits until the agent exits because it has left.
fn wait_left(node: &Node) -> Result<()> {
    let exit = node.exit(LEAVES_WITHIN)?;
    ensure!(exit.code() == Some(LEFT), "it ended with {exit}");
    Ok(())
}

#[test]
fn a_leader_leaves_before_its_lifecycle_action_is_completed() -> Result<()> {
    let phases = Phases::of(
        "a leader with a termination notice leaves before its lifecycle action is completed",
    );
    let amazon = Amazon::start()?;
    let cluster = Cluster::of(3).prepare()?;
    amazon.adopt(cluster.nodes())?;
    cluster.start_all()?;
    cluster.wait_serving()?;
    let leader = cluster.leader()?.name().to_owned();
    let other = cluster.follower()?.name().to_owned();
    let leader = cluster.node(&leader);
    let other = cluster.node(&other);
    let completion = format!("CompleteLifecycleAction i-{}", leader.name());

    phases.phase(&format!(
        "the autoscaling group terminates {}, the leader; writes go on",
        leader.name()
    ));
    let voters = voters_at(&amazon, &completion, other);
    let stop = AtomicBool::new(false);
    let longest = thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(other, &stop));
        amazon.start_termination(leader.name());
        let left = wait_left(leader);
        let voting = cluster.wait("two servers vote", LEAVES_WITHIN, || {
            ensure!(other.voters()? == 2, "{} vote", other.voters()?);
            Ok(())
        });
        stop.store(true, Ordering::SeqCst);
        let longest = writer.join().expect("no panic");
        left.and(voting).and(longest)
    })?;
    phases.phase(&format!(
        "it has left; the longest write took {} ms",
        longest.as_millis()
    ));
    ensure!(amazon.count(&completion) == 1, "{:?}", amazon.calls());
    let peers = voters
        .lock()
        .unwrap()
        .clone()
        .context("the lifecycle action was not seen")?;
    let gone = leader.rpc_address().to_string();
    ensure!(
        peers.contains(&other.rpc_address().to_string()) && !peers.contains(&gone),
        "the voters when the lifecycle action was completed: {peers}"
    );
    ensure!(
        !other.members()?.contains(&leader.name().to_owned()),
        "it is still a member"
    );

    phases.phase("started again before the machine ends, it does not join");
    leader.start()?;
    wait_left(leader)?;
    ensure!(
        other.voters()? == 2 && other.members()?.len() == 2,
        "it joined again"
    );
    ensure!(
        !leader.log().contains("cannot notify the cloud"),
        "it asks for what the cloud has already"
    );
    leader.check_log()
}

#[test]
fn a_server_needed_for_the_quorum_keeps_its_vote() -> Result<()> {
    let phases =
        Phases::of("a server that is needed for the quorum keeps its vote until its machine ends");
    let amazon = Amazon::start()?;
    let cluster = Cluster::of(1).workers(1).prepare()?;
    amazon.adopt(cluster.nodes())?;
    cluster.start_all()?;
    cluster.wait_serving()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    s1.kv_put("kept", "yes")?;
    phases.phase("the only server gets a termination notice");
    amazon.start_termination("s1");
    cluster.wait("its lifecycle action is completed", LEAVES_WITHIN, || {
        ensure!(
            amazon.count("CompleteLifecycleAction i-s1") == 1,
            "{:?}",
            amazon.calls()
        );
        Ok(())
    })?;
    phases.phase("it goes on serving, and on another machine with the same disk all data is there");
    w1.kv_put("later", "yes")?;
    s1.kill()?;
    amazon.change("s1", |instance| {
        instance
            .metadata
            .remove("autoscaling/target-lifecycle-state");
    });
    s1.start()?;
    cluster.wait("what was written is there", LEAVES_WITHIN, || {
        for key in ["kept", "later"] {
            ensure!(w1.kv_get(key)?.as_deref() == Some(b"yes"), "no {key}");
        }
        Ok(())
    })
}

#[test]
fn only_a_spot_interruption_makes_a_node_leave_not_a_rebalance_recommendation() -> Result<()> {
    let phases = Phases::of(
        "a spot interruption makes a node leave; a rebalance recommendation or a hanging metadata service does not",
    );
    let amazon = Amazon::start()?;
    let cluster = Cluster::of(1).workers(2).prepare()?;
    amazon.adopt(cluster.nodes())?;
    phases.phase("the metadata service of w2 never answers: w2 joins anyway");
    amazon.change("w2", |instance| instance.hangs = true);
    cluster.start_all()?;
    cluster.wait_serving()?;
    phases.phase("w1 gets a rebalance recommendation: it logs it, and stays");
    amazon.change("w1", |instance| {
        let path = "events/recommendations/rebalance".to_owned();
        let notice = r#"{"noticeTime": "2026-01-01T00:00:00Z"}"#.to_owned();
        instance.metadata.insert(path, notice);
    });
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    cluster.wait("it logs the recommendation", LEAVES_WITHIN, || {
        ensure!(w1.log().contains("rebalance recommendation"), "it does not");
        Ok(())
    })?;
    ensure!(
        w1.is_running() && s1.members()?.len() == 3,
        "{:?}",
        s1.members()?
    );
    phases.phase("w1 will be interrupted in two minutes");
    amazon.change("w1", |instance| {
        let path = "spot/instance-action".to_owned();
        let notice = r#"{"action": "terminate", "time": "2026-01-01T00:02:00Z"}"#.to_owned();
        instance.metadata.insert(path, notice);
    });
    wait_left(w1)?;
    cluster.wait("it is not a member", LEAVES_WITHIN, || {
        ensure!(s1.members()?.len() == 2, "{:?}", s1.members()?);
        Ok(())
    })
}

#[test]
fn a_vm_leaves_when_its_guestinfo_says_so_and_reports_it_there() -> Result<()> {
    let phases =
        Phases::of("a VM leaves when guestinfo.swarmer.leave says so, and reports it there");
    let cluster = Cluster::of(1).workers(1).prepare()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    let guestinfo = Guestinfo::of(w1)?;
    w1.reconfigure(|settings| {
        let entry = "provider=vsphere category_name=swarmer tag_name=test-dev host=127.0.0.1:9 \
                     user=u password=p";
        settings.join.push(entry.to_owned());
    });
    cluster.start_all()?;
    cluster.wait_serving()?;
    phases.phase("`no` changes nothing, `yes` makes it leave");
    guestinfo.set("swarmer.leave", "no")?;
    wait::holds_for("it is a member", Duration::from_secs(8), || {
        ensure!(w1.is_running(), "it ended");
        Ok(())
    })?;
    guestinfo.set("swarmer.leave", "yes")?;
    wait_left(w1)?;
    ensure!(
        guestinfo.get("swarmer.leave")?.as_deref() == Some("left"),
        "it did not report that it left"
    );
    cluster.wait("it is not a member", LEAVES_WITHIN, || {
        ensure!(s1.members()?.len() == 1, "{:?}", s1.members()?);
        Ok(())
    })?;
    phases.phase("it does not join again until the key is reset");
    w1.start()?;
    wait_left(w1)?;
    guestinfo.set("swarmer.leave", "0")?;
    w1.start()?;
    cluster.wait_serving()
}
