//! An operator hears of a service that is down and of a lost quorum in time, although leaders die and a target fails.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::alert_receivers::{Kind, Received, Receiver};
use harness::node::Node;
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, wait};
use serde_json::json;

pub(crate) const SERVICE_LIMIT: Duration = Duration::from_secs(45);
pub(crate) const QUORUM_LIMIT: Duration = Duration::from_secs(60);
pub(crate) const SOON: Duration = Duration::from_secs(90);
pub(crate) const QUORUM: &str = "the cluster has lost its quorum";

pub(crate) fn alert(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let arguments = [&["alert"][..], arguments].concat();
    run(&mut cluster.node("s1").swarmer_as_root(&arguments)?)
}

pub(crate) fn set_health(node: &Node, service: &str, status: &str) -> Result<()> {
    let body =
        json!({"Name": service, "Check": {"CheckID": service, "TTL": "1h", "Status": status}});
    node.http_put("/v1/agent/service/register", body.to_string())?
        .ok()?;
    let body = json!({"Status": status, "Output": "HTTP 503"});
    let path = format!("/v1/agent/check/update/{service}");
    node.http_put(&path, body.to_string())?.ok().map(drop)
}

/// Waits for the message with this status whose title contains `text`. Repeated deliveries must have one ID.
pub(crate) fn receives(
    cluster: &Cluster,
    target: &Receiver,
    status: &str,
    text: &str,
) -> Result<Received> {
    let found = cluster.wait(&format!("a {status} alert says `{text}`"), SOON, || {
        let mut all = target.received();
        let titles: Vec<String> = all
            .iter()
            .map(|message| message.json["title"].to_string())
            .collect();
        all.retain(|message| {
            message.json["status"] == status && message.json["title"].to_string().contains(text)
        });
        ensure!(!all.is_empty(), "{titles:?}");
        Ok(all)
    })?;
    let ids: BTreeSet<String> = found
        .iter()
        .map(|message| message.json["id"].to_string())
        .collect();
    ensure!(ids.len() == 1, "`{text}` arrived with the IDs {ids:?}");
    found.into_iter().next().context("no message")
}

pub(crate) fn is_in_time(message: &Received, since: Instant, limit: Duration) -> Result<()> {
    let delay = message.at.saturating_duration_since(since);
    eprintln!("    {} after {delay:.1?}", message.json["title"]);
    ensure!(delay <= limit, "{} took {delay:?}", message.json);
    Ok(())
}

#[test]
fn a1_a2_an_outage_and_a_lost_quorum_are_reported_in_time() -> Result<()> {
    let phases = Phases::of("a service goes down, the leader dies, and then the quorum is lost");
    let cluster = Cluster::of(3).start()?;
    let ops = Receiver::start(Kind::Webhook)?;
    let broken = Receiver::start(Kind::Webhook)?;
    let monitor = Receiver::start(Kind::Heartbeat)?;
    alert(&cluster, &["add", "ops", &ops.url()])?;
    alert(&cluster, &["add", "broken", &broken.url()])?;
    alert(&cluster, &["heartbeat", &monitor.url()])?;
    broken.answer_with(Some(503));
    let leader = cluster.leader()?;
    let survivor = cluster.follower()?;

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
    let mut running = cluster.servers().filter(|server| server.is_running());
    let second = running
        .find(|server| server.name() != survivor.name())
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
