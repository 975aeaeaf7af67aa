//! What `swarmer why` shows on the morning after.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::json;

use super::{Project, until};

/// The first crash has another cause than the following ones, which push its log out of Swarm's history.
pub(super) fn check_first_crash(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "night")?;
    let run = "if [ ! -e /data/n ]; then until [ -e /tmp/go ]; do sleep 1; done; echo >/data/n; echo root-cause; exit 3; fi
        echo >>/data/n; [ $$(wc -l </data/n) -gt 7 ] && touch /tmp/well && exec sleep 1000; echo stale lock; exit 1";
    project.compose(json!({ "services": { "db": { "run": run, "restart": "always", "volumes": ["data:/data"] } }, "volumes": { "data": {} } }))?;
    project.run("up")?;
    project.inside("db", "touch /tmp/go")?;
    until(cluster, "the first crash is an event", || {
        project.prints("why db", "night_db crashed on s1")
    })?;
    until(cluster, "the service recovers", || {
        project.inside("db", "ls /tmp/well")
    })?;
    let text = project.prints("why db", "root-cause")?;
    ensure!(
        text.contains("non-zero exit (3)") && !text.contains("stale lock"),
        "{text}"
    );
    let events = project.run("why night_db --json")?;
    ensure!(
        events.matches("crashed on").count() == 1 && !events.contains("root-cause"),
        "{events}"
    );

    let token = project.run("token create deployer --stack night")?;
    let other = project.run("token create deployer --stack other")?;
    for (created, may_read) in [(token, true), (other, false)] {
        let token = created
            .split_whitespace()
            .max_by_key(|word| word.len())
            .unwrap_or_default();
        let mut why = project.command(&["why", "night_db"])?;
        why.env_remove("SWARMER_CLUSTER")
            .env("SWARMER_TOKEN", token)
            .env(
                "SWARMER_HTTP",
                format!("https://{}", cluster.node("s1").address()),
            );
        let text = harness::process::run(&mut why)?;
        ensure!(text.contains("root-cause") == may_read, "{text}");
    }
    Ok(())
}

pub(super) fn check_memory_kill(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "leak")?;
    let run = "until [ -e /tmp/go ]; do sleep 1; done; exec dd if=/dev/zero of=/dev/null bs=200M";
    project.compose(json!({ "services": {
        "web": { "run": run, "mem_limit": "32m" },
        "hog": { "run": "dd if=/dev/zero bs=80M count=1 | sleep 1000" },
    } }))?;
    project.run("up")?;
    project.inside("web", "touch /tmp/go")?;
    let text = until(cluster, "the kill is named", || {
        project.prints("why web", "It was killed for lack of memory")
    })?;
    ensure!(
        text.contains("a memory limit of 32") && text.contains("largest container was leak_hog"),
        "{text}"
    );
    project.run("down").map(drop)
}
