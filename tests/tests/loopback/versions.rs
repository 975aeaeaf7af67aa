//! Members that are older than the previous release (U1, U2). A debug build announces any version on request.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::binary::PREVIOUS_RELEASE;
use harness::http::Connection;
use harness::phases::Phases;
use harness::process::{output, printed, run};
use harness::{Cluster, Node};
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(90);
const VARIABLE: &str = "SWARMER_TEST_VERSION";
const OUTDATED: &str = "0.7.0";

/// Takes effect at the node's next start.
fn install(node: &Node, version: &str) {
    node.reconfigure(|settings| {
        settings.environment.insert(VARIABLE.into(), version.into());
    });
}

fn create_token(node: &Node) -> Result<String> {
    run(&mut node.swarmer_as_root(&["token", "create", "viewer"])?)
}

fn mute_alerts(node: &Node) -> Result<String> {
    run(&mut node.swarmer_as_root(&["alert", "mute", "--for", "1h"])?)
}

fn wait_refusal(cluster: &Cluster, what: &str, act: impl Fn() -> Result<String>) -> Result<()> {
    cluster.wait(&format!("{what} is refused"), WITHIN, || {
        let answer = format!("{:?}", act());
        ensure!(
            answer.starts_with("Err") && answer.contains("s3 (0.7.0)"),
            "{answer}"
        );
        ensure!(answer.contains("swarmer members remove NODE"), "{answer}");
        Ok(())
    })
}

fn wait_failures(cluster: &Cluster, codes: &[&str]) -> Result<()> {
    cluster.wait(&format!("the failures are {codes:?}"), WITHIN, || {
        let status = printed(&output(&mut cluster.swarmer("s1", &["status", "--json"])?)?);
        let status: Value = serde_json::from_str(&status)?;
        let findings = status["findings"].as_array().into_iter().flatten();
        let failures = findings.filter(|finding| finding["severity"] == "fails");
        let failures: Vec<&Value> = failures.map(|finding| &finding["code"]).collect();
        ensure!(failures == codes, "{}", status["findings"]);
        Ok(())
    })
}

#[test]
fn u2_an_outdated_node_cannot_join_or_lead_or_change_a_record() -> Result<()> {
    let phases = Phases::of("an old cluster is stopped, and two of its three servers are upgraded");
    let cluster = &Cluster::of(3).prepare()?;
    let [s1, s2, s3] = ["s1", "s2", "s3"].map(|name| cluster.node(name));
    for node in cluster.nodes() {
        install(node, OUTDATED);
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    cluster.nodes().iter().try_for_each(Node::kill)?;
    for node in [s1, s2] {
        install(node, env!("CARGO_PKG_VERSION"));
        node.start()?;
    }
    wait_refusal(cluster, "a token", || create_token(s1))?;
    let operator = cluster.log_in()?;
    wait_refusal(cluster, "an upgrade", || {
        let mut upgrade = s1.swarmer(&["upgrade", "--replace", "false", "--yes", "--cluster"])?;
        run(upgrade.arg(&operator))
    })?;

    phases.phase("the third server returns, and is then upgraded");
    s3.start()?;
    wait_failures(cluster, &["members_outdated"])?;
    s3.terminate()?;
    install(s3, PREVIOUS_RELEASE);
    s3.start()?;
    wait_failures(cluster, &[])?;
    create_token(s3)?;

    phases.phase("an outdated node cannot join");
    let joiner = cluster.node_like("s1", "s4", |settings| {
        "s4".clone_into(&mut settings.name);
        settings.address = cluster.free_address(1);
        settings.data_dir = cluster.folder().join("s4");
    })?;
    install(&joiner, OUTDATED);
    joiner.start()?;
    cluster.wait("s4 is refused", WITHIN, || {
        let log = joiner.log();
        let refusal = "s4 runs Swarmer 0.7.0, but this cluster admits only version 0.8.0 or later";
        ensure!(log.contains(refusal), "{log}");
        Ok(())
    })?;
    joiner.kill()?;

    phases.phase("a server is downgraded, and cannot change a record");
    s3.terminate()?;
    install(s3, OUTDATED);
    s3.start()?;
    wait_failures(cluster, &["members_outdated"])?;
    wait_refusal(cluster, "a change of the alerts", || mute_alerts(s3))?;
    mute_alerts(s1)?;
    wait_refusal(cluster, "a token", || create_token(s1))?;
    for route in ["volumes-restore", "volumes-undo", "volumes-copy"] {
        wait_refusal(cluster, route, || {
            let socket = s1.settings().data_dir.join("swarmer.sock");
            let mut agent = Connection::open_socket(&socket, WITHIN)?;
            let answer = agent.call("PUT", &format!("/v1/swarmer/{route}/db"), b"{}")?;
            Ok(answer.ok()?.text())
        })?;
    }

    phases.phase("it wins an election with the longest log, and loses the leadership again");
    s1.terminate()?;
    cluster.wait("s1 misses a write", WITHIN, || s3.kv_put("missed", "s1"))?;
    s2.kill()?;
    s1.start()?;
    cluster.wait("s1 leads, and has the write", WITHIN, || {
        ensure!(cluster.leader()?.name() == "s1");
        ensure!(s1.kv_get("missed")?.is_some());
        Ok(())
    })?;
    s2.start()?;
    cluster.wait_serving()?;
    cluster.still_serves()
}
