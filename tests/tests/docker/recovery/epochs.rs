//! `swarmer recover` without Docker: refusals, the choice of the log, and servers that return.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::{Cluster, Node, process, wait};
use serde_json::Value;

pub(crate) const WITHIN: Duration = Duration::from_secs(60);
const SET_ASIDE: &str = "was set aside";

pub(crate) fn recover(node: &Node, option: &str) -> Result<String> {
    process::run(&mut node.swarmer_as_root(&["recover", option])?)
}

fn is_refused(node: &Node, arguments: &[&str], why: &str) -> Result<()> {
    let output = process::output(&mut node.swarmer_as_root(arguments)?)?;
    let printed = process::printed(&output);
    ensure!(
        !output.status.success() && printed.contains(why),
        "{printed}"
    );
    Ok(())
}

pub(crate) fn json(node: &Node, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&node.http_get(path)?.body)?)
}

fn status(node: &Node) -> Result<String> {
    let output = process::output(&mut node.swarmer_as_root(&["status", "--json"])?)?;
    Ok(process::printed(&output))
}

pub(crate) fn wait_for_plan(cluster: &Cluster, node: &Node) -> Result<String> {
    cluster.wait("nobody sees a leader", WITHIN, || {
        recover(node, "--dry-run")
    })
}

pub(crate) fn wait_voters(cluster: &Cluster, node: &Node, count: usize) -> Result<()> {
    cluster.wait(&format!("{count} servers vote"), WITHIN, || {
        let voters = node.voters()?;
        ensure!(voters == count, "{voters} vote");
        Ok(())
    })
}

/// Runs `swarmer recover` on a terminal, and answers its question only after `meanwhile`. Returns the output.
fn confirm_after(node: &Node, meanwhile: impl FnOnce() -> Result<()>) -> Result<String> {
    const ANSWER: &str =
        r#"(until [ -e "$0" ]; do sleep 0.1; done; echo y) | script -qec "$*" /dev/null"#;
    let [signal, log] = ["answer", "terminal.log"].map(|name| node.folder().join(name));
    let command = node.swarmer_as_root(&["recover"])?;
    let mut shell = node.command("sh");
    shell.args(["-c", ANSWER]).arg(&signal);
    shell.arg(command.get_program()).args(command.get_args());
    let mut terminal = process::Process::spawn("recover", shell, &log)?;
    wait::until("the command asks", WITHIN, || {
        let shown = fs::read_to_string(&log)?;
        ensure!(shown.contains("[y/N]"), "{shown}");
        Ok(())
    })?;
    meanwhile()?;
    fs::write(signal, "")?;
    let status = terminal.exit(WITHIN)?;
    let shown = fs::read_to_string(log)?;
    ensure!(status.success(), "{shown}");
    Ok(shown)
}

#[test]
fn e1_five_servers_continue_from_the_most_complete_of_two_logs() -> Result<()> {
    let phases = Phases::of(
        "three of five servers are lost, and the command runs on the one that is behind",
    );
    let cluster = Cluster::of(5).workers(1).start()?;
    let [s1, s2, w1] = ["s1", "s2", "w1"].map(|name| cluster.node(name));
    is_refused(s1, &["recover", "--yes"], "sees a leader")?;
    is_refused(w1, &["recover", "--yes"], "is a worker")?;
    cluster.make_leader("s3")?;
    // A node that has just restarted can create no session until it has its lease again.
    cluster.wait_serving()?;
    let session = s2.http_put("/v1/session/create", r#"{"LockDelay": "0s"}"#)?;
    let session: Value = serde_json::from_slice(&session.body)
        .with_context(|| String::from_utf8_lossy(&session.body).into_owned())?;
    let session = session["ID"].as_str().context("no session")?;
    s2.http_put(&format!("/v1/kv/lock?acquire={session}"), "held")?;
    s1.kill()?;
    s2.kv_put("late", "only on s2")?;

    phases.phase("the worker's copy gets ahead of both survivors");
    s2.kill()?;
    // The worker may have been connected to the server that was killed.
    let ahead = cluster.wait("the worker writes", WITHIN, || {
        w1.http_put(
            "/v1/catalog/register",
            r#"{"Node": "lost", "Address": "192.0.2.1"}"#,
        )?;
        let index = json(w1, "/v1/catalog/node/lost?stale")?["Node"]["ModifyIndex"].as_u64();
        index.context("the worker does not have the node")
    })?;
    for name in ["s3", "s4", "s5"] {
        cluster.node(name).kill()?;
    }
    s1.start()?;
    s2.start()?;
    cluster.wait("s2 has the most complete log", WITHIN, || {
        let plan = recover(s1, "--dry-run")?;
        let is_source = |line: &str| line.starts_with("s2") && line.contains("most complete");
        ensure!(
            plan.lines().any(is_source) && plan.matches("will be removed").count() == 3,
            "{plan}"
        );
        Ok(())
    })?;
    is_refused(s1, &["recover"], "--yes")?;

    phases.phase("two operators run swarmer recover");
    let second = confirm_after(s2, || {
        let output = recover(s1, "--yes")?;
        ensure!(output.contains("was recovered on s2"), "{output}");
        Ok(())
    })?;
    ensure!(second.contains("already recovered on s2"), "{second}");
    wait_voters(&cluster, s2, 2)?;
    cluster.wait("the worker follows", WITHIN, || {
        ensure!(json(w1, "/v1/catalog/node/lost?stale")?.is_null());
        Ok(())
    })?;
    ensure!(s1.kv_get("late")?.as_deref() == Some(&b"only on s2"[..]));
    let lock = &json(w1, "/v1/kv/lock")?[0];
    ensure!(
        lock["Session"].is_null() && lock["ModifyIndex"].as_u64() > Some(ahead),
        "{lock}"
    );
    // It would wait for five minutes if the index had not jumped.
    w1.http_get(&format!("/v1/catalog/nodes?stale&index={ahead}"))?;
    ensure!(recover(s2, "--yes")?.contains("already recovered"));
    ensure!(!s1.log().contains(SET_ASIDE));

    phases.phase("a lost server returns with its disk");
    cluster.node("s3").start()?;
    wait_voters(&cluster, s2, 3)?;
    ensure!(cluster.node("s3").log().contains(SET_ASIDE));
    Ok(())
}

#[test]
fn e2_old_servers_with_a_quorum_do_not_change_the_recovered_cluster() -> Result<()> {
    if !needs::met(lab::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("the operator recovers a server that was only cut off from the others");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(1).in_lab(&lab).start()?;
    let [s1, s2, s3, w1] = ["s1", "s2", "s3", "w1"].map(|name| cluster.node(name));
    lab.isolate("s1")?;
    cluster.wait("the others write", WITHIN, || s2.kv_put("side", "old"))?;
    wait_for_plan(&cluster, s1)?;
    recover(s1, "--yes")?;
    s1.kv_put("side", "new")?;

    phases.phase("the network heals, and the worker changes sides");
    lab.heal_all()?;
    cluster.wait("both sides report the other", WITHIN, || {
        ensure!(w1.kv_get("side")?.as_deref() == Some(&b"new"[..]));
        let new = status(s1)?;
        let old = status(s2)?;
        let has_both = new.contains("without s2 and s3") || new.contains("without s3 and s2");
        ensure!(
            has_both && old.contains("was recovered on s1"),
            "{new}{old}"
        );
        Ok(())
    })?;

    phases.phase("a worker that restarts and reaches only the old servers does not follow them");
    lab.cut("s1", "w1")?;
    w1.kill()?;
    w1.start()?;
    wait::sleep("the worker looks for a server", Duration::from_secs(3));
    ensure!(
        !w1.kv_get("side")
            .is_ok_and(|value| value.as_deref() == Some(&b"old"[..]))
    );
    ensure!(s2.kv_get("side")?.as_deref() == Some(&b"old"[..]));
    lab.heal_all()?;

    phases.phase("the old servers remove s1 and w1, as they would after ten minutes, and restart");
    for gone in ["s1", "w1"] {
        process::run(&mut s2.swarmer_as_root(&["members", "remove", gone, "--yes"])?)?;
    }
    s2.kill()?;
    s3.kill()?;
    s2.start()?;
    s3.start()?;
    wait_voters(&cluster, s1, 3)?;
    for log in [s2.log(), s3.log()] {
        let since_start = log.rsplit(" starts\n").next().unwrap_or_default();
        let (before, _) = since_start
            .split_once(SET_ASIDE)
            .context("no state was set aside")?;
        ensure!(
            !before.contains("is a member"),
            "the old state was used:\n{before}"
        );
    }
    cluster.wait("all nodes have the new history", WITHIN, || {
        for node in cluster.nodes() {
            ensure!(
                node.kv_get("side")?.as_deref() == Some(&b"new"[..]),
                "{}",
                node.name()
            );
        }
        Ok(())
    })
}

#[test]
fn a_worker_follows_a_survivor_that_has_a_new_address() -> Result<()> {
    let cluster = Cluster::of(3).workers(1).start()?;
    let s1 = cluster.node("s1");
    let address = cluster.free_address(1);
    cluster.servers().try_for_each(Node::kill)?;
    s1.reconfigure(|settings| settings.address = address);
    s1.start()?;
    wait_for_plan(&cluster, s1)?;
    recover(s1, "--yes")?;
    cluster.wait("the worker writes", WITHIN, || {
        cluster.node("w1").kv_put("after", "the recovery")
    })
}
