//! A service whose checks fail counts in the verdict, wherever that is read.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::node::Node;
use harness::process::{output, printed, run};
use harness::story::Story;
use serde_json::Value;

const SOON: Duration = Duration::from_secs(60);
/// The exit code of `--wait-healthy` after its time-out.
const TIMED_OUT: i32 = 3;
const SERVICE: &str = r#"{"Name": "checkout", "Port": 80, "Check": {"CheckID": "up", "TTL": "1h", "Status": "passing"}}"#;

fn says(node: &Node, status: &str) -> Result<()> {
    let body = format!(
        r#"{{"Status": "{status}", "Output": "HTTP 503 on {}"}}"#,
        node.name()
    );
    let path = "/v1/agent/check/update/up";
    node.http_put(path, body)?.ok().map(drop)
}

/// What status, metrics and `why` say, asked on each of these nodes.
fn verdict_is(cluster: &Cluster, nodes: &[&str], severity: &str, problem: &str) -> Result<()> {
    for name in nodes {
        cluster.wait(
            &format!("{name} says that checkout {problem}"),
            SOON,
            || {
                let node = cluster.node(name);
                let status: Value = node.http_get("/v1/swarmer/status")?.json()?;
                let findings = status["findings"].as_array().cloned().unwrap_or_default();
                let found = findings.iter().any(|finding| {
                    let text = |key: &str| finding[key].as_str().unwrap_or_default().to_owned();
                    text("severity") == severity
                        && text("subject") == "checkout"
                        && text("problem") == problem
                        && text("evidence").contains("HTTP 503")
                });
                ensure!(found, "{findings:?}");
                let metrics = node.http_get("/metrics")?.text();
                let counted = format!("swarmer_findings{{severity=\"{severity}\"}} 1");
                ensure!(metrics.contains(&counted), "{metrics}");
                let why = run(&mut cluster.swarmer(name, &["why", "checkout"])?)?;
                ensure!(why.contains(&format!("checkout {problem}")), "{why}");
                Ok(())
            },
        )?;
    }
    Ok(())
}

#[test]
fn a_service_that_fails_is_told_everywhere() -> Result<()> {
    let story = Story::of("a service fails on one node, on all, and after a node was lost");
    let cluster = Cluster::of(3).workers(2).start()?;
    for name in ["s1", "s2", "w1"] {
        let path = "/v1/agent/service/register";
        cluster.node(name).http_put(path, SERVICE)?.ok()?;
    }
    let wait = |timeout: &str| {
        let wait = ["status", "--wait-healthy", "--timeout", timeout];
        output(&mut cluster.swarmer("s3", &wait)?)
    };

    story.phase("one of three instances fails");
    says(cluster.node("w1"), "critical")?;
    verdict_is(&cluster, &["s1", "w2"], "warns", "fails on w1")?;
    let waited = wait("60s")?;
    ensure!(waited.status.success(), "{}", printed(&waited));

    story.phase("all fail, although no node was lost: a new node may mend it");
    says(cluster.node("s1"), "critical")?;
    says(cluster.node("s2"), "critical")?;
    let down = "is down: it fails on s1, s2 and w1";
    verdict_is(&cluster, &["s1", "w2"], "fails", down)?;
    let waited = wait("60s")?;
    ensure!(waited.status.success(), "{}", printed(&waited));
    ensure!(printed(&waited).contains(down), "{}", printed(&waited));

    story.phase("it passes again, and fails after a node was lost");
    for name in ["s1", "s2", "w1"] {
        says(cluster.node(name), "passing")?;
    }
    cluster.wait("the events tell that it passes", SOON, || {
        let why = run(&mut cluster.swarmer("s1", &["why", "checkout"])?)?;
        ensure!(why.contains("checkout is healthy again"), "{why}");
        Ok(())
    })?;
    cluster.node("w2").kill()?;
    cluster.wait("w2 is unreachable", SOON, || {
        let why = run(&mut cluster.swarmer("s1", &["why", "w2"])?)?;
        ensure!(why.contains("w2 is unreachable"), "{why}");
        Ok(())
    })?;
    for name in ["s1", "s2", "w1"] {
        says(cluster.node(name), "critical")?;
    }
    cluster.node("w2").start()?;
    cluster.wait_serving()?;
    let waited = wait("8s")?;
    ensure!(
        waited.status.code() == Some(TIMED_OUT),
        "{}",
        printed(&waited)
    );
    ensure!(printed(&waited).contains(down), "{}", printed(&waited));
    says(cluster.node("s1"), "passing")?;
    let waited = wait("60s")?;
    ensure!(waited.status.success(), "{}", printed(&waited));
    Ok(())
}
