//! An operator hears of a service that is down and of a lost quorum in time, although leaders die and a target fails.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::alert_receivers::{Kind, Received, Receiver};
use harness::faults::Faults;
use harness::node::Node;
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, wait};
use serde_json::json;

const SERVICE_LIMIT: Duration = Duration::from_secs(45);
const QUORUM_LIMIT: Duration = Duration::from_secs(60);
const SOON: Duration = Duration::from_secs(90);
const QUORUM: &str = "the cluster has lost its quorum";

fn alert(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let arguments = [&["alert"][..], arguments].concat();
    run(&mut cluster.node("s1").swarmer_as_root(&arguments)?)
}

fn set_health(node: &Node, service: &str, status: &str) -> Result<()> {
    let body =
        json!({"Name": service, "Check": {"CheckID": service, "TTL": "1h", "Status": status}});
    node.http_put("/v1/agent/service/register", body.to_string())?
        .ok()?;
    let body = json!({"Status": status, "Output": "HTTP 503"});
    let path = format!("/v1/agent/check/update/{service}");
    node.http_put(&path, body.to_string())?.ok().map(drop)
}

/// Waits for the message with this status whose title contains `text`. Repeated deliveries must have one ID.
fn receives(cluster: &Cluster, target: &Receiver, status: &str, text: &str) -> Result<Received> {
    let found = cluster.wait(&format!("a {status} alert says `{text}`"), SOON, || {
        let mut all = target.received();
        let titles: Vec<String> = all
            .iter()
            .map(|one| one.json["title"].to_string())
            .collect();
        all.retain(|one| {
            one.json["status"] == status && one.json["title"].to_string().contains(text)
        });
        ensure!(!all.is_empty(), "{titles:?}");
        Ok(all)
    })?;
    let ids: BTreeSet<String> = found.iter().map(|one| one.json["id"].to_string()).collect();
    ensure!(ids.len() == 1, "`{text}` arrived with the IDs {ids:?}");
    found.into_iter().next().context("no message")
}

fn is_in_time(message: &Received, since: Instant, limit: Duration) -> Result<()> {
    let delay = message.at.saturating_duration_since(since);
    eprintln!("    {} after {delay:.1?}", message.json["title"]);
    ensure!(delay <= limit, "{} took {delay:?}", message.json);
    Ok(())
}

#[test]
fn a1_a2_an_outage_and_a_lost_quorum_are_reported_in_time() -> Result<()> {
    let phases = Phases::of("a service goes down, the leader dies, and then the quorum is lost");
    let cluster = Cluster::of(3).start()?;
    let (ops, broken) = (
        Receiver::start(Kind::Webhook)?,
        Receiver::start(Kind::Webhook)?,
    );
    let monitor = Receiver::start(Kind::Heartbeat)?;
    alert(&cluster, &["add", "ops", &ops.url()])?;
    alert(&cluster, &["add", "broken", &broken.url()])?;
    alert(&cluster, &["heartbeat", &monitor.url()])?;
    broken.answer_with(Some(503));
    let (leader, survivor) = (cluster.leader()?, cluster.follower()?);

    phases.phase("the service goes down, and the leader dies before it has sent the alert");
    let went_down = Instant::now();
    set_health(survivor, "checkout", "critical")?;
    wait::sleep("the incident is pending", Duration::from_secs(20));
    let heartbeats = monitor.received().len();
    ensure!(
        heartbeats == 1,
        "only the leader may call the monitor, but {heartbeats} calls have arrived"
    );
    leader.kill()?;
    let firing = receives(&cluster, &ops, "firing", "checkout is down")?;
    is_in_time(&firing, went_down, SERVICE_LIMIT)?;
    let text = firing.json["description"].to_string();
    ensure!(
        text.contains("HTTP 503") && text.contains("swarmer services checkout"),
        "{text}"
    );

    phases.phase("the second server dies");
    set_health(survivor, "checkout", "passing")?;
    let mut running = cluster.servers().filter(|one| one.is_running());
    let second = running
        .find(|one| one.name() != survivor.name())
        .context("no second server")?;
    second.kill()?;
    let lost = Instant::now();
    let quorum = receives(&cluster, &ops, "firing", QUORUM)?;
    is_in_time(&quorum, lost, QUORUM_LIMIT)?;

    phases.phase("the servers and the broken target return");
    broken.answer_with(None);
    leader.start()?;
    second.start()?;
    for (text, firing) in [(QUORUM, &quorum), ("checkout is down", &firing)] {
        let late = receives(&cluster, &broken, "firing", text)?;
        ensure!(late.json["id"] == firing.json["id"], "{}", late.json);
        for target in [&ops, &broken] {
            let resolved = receives(&cluster, target, "resolved", text)?;
            ensure!(
                resolved.json["incident"] == firing.json["incident"],
                "{}",
                resolved.json
            );
        }
    }
    for target in [&ops, &broken, &monitor] {
        ensure!(target.violations().is_empty(), "{:?}", target.violations());
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a1_no_seeded_incident_is_unreported_while_leaders_are_killed() -> Result<()> {
    let phases =
        Phases::of("20 services go down one after another, and the leader is killed at random");
    let mut faults = Faults::from_environment();
    let cluster = Cluster::of(3).workers(1).start()?;
    let ops = Receiver::start(Kind::Webhook)?;
    alert(&cluster, &["add", "ops", &ops.url()])?;
    let mut incidents = Vec::new();
    for number in 0..20 {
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
    let (first, lost) = (cluster.node("s2"), Instant::now());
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
