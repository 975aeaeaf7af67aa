//! What updates and a power cut cost, under load.

use anyhow::{Result, ensure};
use harness::faults::rounds;
use harness::{needs, phases::Phases};
use serde_json::Value;

use crate::docker::proxy::{Web, briefly, needed};

const RATE: u32 = 200;
const OVERLAY: &str = "--network shop --endpoint-mode dnsrr";
const ON_WORKER: &str = "--constraint node.role==worker";

fn count(found: &Value, key: &str) -> u64 {
    found[key].as_u64().unwrap_or(u64::MAX)
}

/// Creates a service, updates it under load with plain `docker service update`, and returns the load's counts.
fn update_under_load(web: &Web, name: &str, options: &str, updates: usize) -> Result<Value> {
    let host = format!("{name}.example.com");
    web.create(name, &format!("{options} --label swarmer.host={host}"))?;
    web.wait(&format!("{name} answers"), || {
        briefly();
        web.curl("s1", &format!("https://{host}/"), &[])
    })?;
    let found = web.load(RATE, &host, &["s1"], || {
        for version in 1..=updates {
            // Without -d the command waits until the update is complete.
            let line = format!(
                "service update -q --update-monitor 100ms --env-add VERSION={version} {name}"
            );
            web.wait("Docker takes the update", || web.docker(&line))?;
        }
        Ok(())
    })?;
    eprintln!("    {name}: {found}");
    web.docker(&format!("service rm {name}"))?;
    Ok(found)
}

#[test]
#[ignore = "takes minutes: a part of make soak"]
fn rolling_updates_under_load() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases = Phases::of("a shop is updated again and again while people buy");
    let web = Web::start(1, 1)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    web.docker("network create --driver overlay shop")?;
    let updates = rounds(3, 15);
    let mut results = Vec::new();
    for (name, options) in [
        ("plain-two", "--replicas 2".to_owned()),
        (
            "plain-first",
            format!("{ON_WORKER} --update-order start-first"),
        ),
        ("overlay-one", format!("{OVERLAY} {ON_WORKER}")),
        (
            "overlay-two",
            format!("{OVERLAY} --replicas 2 --update-order start-first"),
        ),
    ] {
        phases.phase(&format!("{updates} updates with {options}"));
        results.push(update_under_load(&web, name, &options, updates)?);
    }
    phases.phase("a backend that resets connections gets no POST twice");
    let resets = update_under_load(&web, "resets", "--replicas 2 --env RESET=1", 2)?;
    ensure!(
        count(&resets, "FailedPosts") > 0 && count(&resets, "Twice") == 0,
        "{resets:#}"
    );

    let total = |key| results.iter().map(|found| count(found, key)).sum::<u64>();
    let posts = total("Sent") / 2;
    let failed_posts = total("FailedPosts");
    ensure!(total("Failed") == failed_posts, "a GET failed");
    ensure!(
        failed_posts <= posts / 10_000,
        "{failed_posts} of {posts} POSTs failed"
    );
    ensure!(
        (total("Twice"), total("Lost")) == (0, 0),
        "a POST was repeated or lost"
    );
    Ok(())
}

#[test]
#[ignore = "a part of make soak"]
fn a_node_loses_power_under_load() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases = Phases::of("one of three nodes loses its power while people buy");
    let web = Web::start(3, 0)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    web.create("two", "--replicas 3 --label swarmer.host=two.example.com")?;
    web.wait("the service answers", || {
        briefly();
        web.curl("s1", "https://two.example.com/", &[])
    })?;
    phases.phase("a node loses power: only what was in flight there fails");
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
        harness::wait::sleep("the load runs", std::time::Duration::from_secs(3));
        web.cluster.power_off("s3")?;
        harness::wait::sleep("the node is gone", std::time::Duration::from_secs(15));
        Ok(())
    })?;
    eprintln!("    {found}");
    ensure!(count(&found, "Failed") <= 20, "{found:#}");
    Ok(())
}
