//! What updates and a power cut cost, under load.

use anyhow::{Result, ensure};
use harness::{needs, story::Story};
use serde_json::Value;

use super::{Web, briefly, needed};

const UPDATES: usize = 20;
const RATE: u32 = 100;

fn count(found: &Value, key: &str) -> u64 {
    found[key].as_u64().unwrap_or(u64::MAX)
}

/// No GET fails, at most one POST in 10,000 does, and none arrives twice.
fn is_good(found: &Value) -> Result<()> {
    eprintln!("    {found}");
    let posts = count(found, "FailedPosts");
    ensure!(count(found, "Failed") == posts, "a GET failed: {found:#}");
    ensure!(posts <= 1 + count(found, "Sent") / 20_000, "{found:#}");
    ensure!(
        (count(found, "Twice"), count(found, "Lost")) == (0, 0),
        "{found:#}"
    );
    Ok(())
}

#[test]
#[ignore = "takes minutes: a part of make soak"]
fn updates_and_a_power_cut_under_load() -> Result<()> {
    if !needs::met("updates_and_a_power_cut_under_load", &needed()) {
        return Ok(());
    }
    let story = Story::of("a shop is updated again and again while people buy");
    let web = Web::start(3, 0)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    let kinds = [
        ("one", 1, "stop-first"),
        ("two", 2, "stop-first"),
        ("first", 1, "start-first"),
    ];
    // All is measured, also if the first misses its goal.
    let mut missed: Vec<String> = Vec::new();
    for (name, replicas, order) in kinds {
        let host = format!("{name}.example.com");
        let options = format!(
            "--replicas {replicas} --update-order {order} --label swarmer.host={host} --env VERSION=0"
        );
        web.create(name, &options)?;
        web.wait(&format!("{name} answers"), || {
            briefly();
            web.curl("s1", &format!("https://{host}/"), &[])
        })?;
        story.phase(&format!("{UPDATES} updates of {replicas} tasks, {order}"));
        let found = web.load(RATE, &host, &["s1", "s2", "s3"], || {
            for version in 1..=UPDATES {
                // Without -d the command waits until the update is complete.
                let line = format!(
                    "service update -q --update-monitor 100ms --env-add VERSION={version} {name}"
                );
                web.wait("Docker takes the update", || web.docker(&line))?;
            }
            Ok(())
        })?;
        missed.extend(is_good(&found).err().map(|why| format!("{name}: {why:#}")));
    }

    ensure!(missed.is_empty(), "{}", missed.join("\n"));
    Ok(())
}

#[test]
#[ignore = "a part of make soak"]
fn a_node_loses_power_under_load() -> Result<()> {
    if !needs::met("a_node_loses_power_under_load", &needed()) {
        return Ok(());
    }
    let story = Story::of("one of three nodes loses its power while people buy");
    let web = Web::start(3, 0)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    web.create("two", "--replicas 3 --label swarmer.host=two.example.com")?;
    web.wait("the service answers", || {
        briefly();
        web.curl("s1", "https://two.example.com/", &[])
    })?;
    story.phase("a node loses power: only what was in flight there fails");
    web.wait("all three run", || {
        briefly();
        let tasks =
            web.docker("service ps --filter desired-state=running --format {{.CurrentState}} two")?;
        ensure!(tasks.matches("Running").count() == 3, "{tasks}");
        Ok(())
    })?;
    let restarted = web.load(RATE, "two.example.com", &["s1", "s2", "s3"], || {
        for server in web.cluster.servers() {
            server.restart()?;
        }
        web.cluster.wait_serving()
    })?;
    eprintln!("    while the agents are restarted: {restarted}");
    ensure!(count(&restarted, "Failed") == 0, "{restarted:#}");
    let others = web.cluster.servers().filter(|server| server.name() != "s3");
    let others: Vec<&str> = others.map(|server| server.name()).collect();
    let found = web.load(RATE, "two.example.com", &others, || {
        harness::wait::a_while("the load runs", std::time::Duration::from_secs(3));
        web.cluster.power_off("s3")?;
        harness::wait::a_while("the node is gone", std::time::Duration::from_secs(15));
        Ok(())
    })?;
    eprintln!("    {found}");
    ensure!(count(&found, "Failed") <= 20, "{found:#}");
    Ok(())
}
