//! The long tests that belong to [`crate::cluster::alerts`].

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::faults::{Faults, rounds};
use harness::node::Node;
use harness::phases::Phases;
use harness::{Cluster, wait};

use crate::cluster::alerts::{
    QUORUM, QUORUM_LIMIT, SERVICE_LIMIT, SOON, alert, is_in_time, receives, set_health,
};

#[test]
#[ignore = "takes minutes: make soak"]
fn a1_no_seeded_incident_is_unreported_while_leaders_are_killed() -> Result<()> {
    let phases =
        Phases::of("services go down one after another, and the leader is killed at random");
    let mut faults = Faults::from_environment();
    let cluster = Cluster::of(3).workers(1).start()?;
    let ops = Receiver::start(Kind::Webhook)?;
    alert(&cluster, &["add", "ops", &ops.url()])?;
    let mut incidents = Vec::new();
    for number in 0..rounds(8, 20) {
        let service = format!("app{number}");
        phases.phase(&format!("{service} goes down"));
        incidents.push((format!("{service} is down"), Instant::now()));
        set_health(cluster.node("w1"), &service, "critical")?;
        wait::sleep(
            "a random pause",
            Duration::from_millis(faults.below(12_000)),
        );
        if faults.chance(50) {
            let leader = cluster.wait_leader(SOON)?;
            phases.phase(&format!("the leader {} is killed", leader.name()));
            leader.kill()?;
            wait::sleep(
                "the server is down",
                Duration::from_millis(faults.below(6000)),
            );
            leader.start()?;
            cluster.wait_serving()?;
        }
    }
    for (text, went_down) in &incidents {
        is_in_time(
            &receives(&cluster, &ops, "firing", text)?,
            *went_down,
            SERVICE_LIMIT,
        )?;
    }

    phases.phase("the services recover, and the leader is killed again");
    for number in 0..incidents.len() {
        set_health(cluster.node("w1"), &format!("app{number}"), "passing")?;
    }
    wait::sleep(
        "a random pause",
        Duration::from_millis(faults.below(20_000)),
    );
    cluster.wait_leader(SOON)?.kill()?;
    for (text, _) in &incidents {
        receives(&cluster, &ops, "resolved", text)?;
        receives(&cluster, &ops, "firing", text)?;
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a2_a_survivor_that_restarts_reports_and_resolves_the_lost_quorum() -> Result<()> {
    let phases = Phases::of("all servers die, and one returns long before the others");
    let cluster = Cluster::of(3).start()?;
    let ops = Receiver::start(Kind::Webhook)?;
    alert(&cluster, &["add", "ops", &ops.url()])?;
    let monitor = Receiver::start(Kind::Heartbeat)?;
    alert(&cluster, &["heartbeat", &monitor.url()])?;
    cluster.wait_serving()?;
    cluster.servers().try_for_each(Node::kill)?;
    let first = cluster.node("s2");
    let lost = Instant::now();
    first.start()?;
    is_in_time(
        &receives(&cluster, &ops, "firing", QUORUM)?,
        lost,
        QUORUM_LIMIT,
    )?;
    let late = lost + Duration::from_secs(1);
    ensure!(
        monitor.received().iter().all(|one| one.at < late),
        "a heartbeat was sent without a leader"
    );

    phases.phase("the survivor restarts again, and the others return");
    first.kill()?;
    cluster.start_all()?;
    receives(&cluster, &ops, "resolved", QUORUM).map(drop)
}
