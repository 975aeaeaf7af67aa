//! The stages of a node's failure (L1): it leaves DNS at once and reversibly, its sessions end later, and its
//! membership ends last. `make bench` measures how long that takes.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::{Cluster, Node, wait};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(45);
/// A lease that outlasts `TIMEOUT`, so that only closed connections can reveal a failure.
const LONG_LEASE: &str = "timing: {lease: 60s, session_grace: 70s, grace: 80s}\n";
const NAME: &str = "web.service.dev.test";

fn register_web(nodes: &[&Node]) -> Result<()> {
    for node in nodes {
        let body = r#"{"Name": "web", "Port": 80}"#;
        node.http_put("/v1/agent/service/register", body)?.ok()?;
    }
    Ok(())
}

/// Waits until every node's DNS, except for `silent` ones, has exactly `wanted` for the service.
fn wait_dns(cluster: &Cluster, silent: &[&str], wanted: &[&Node]) -> Result<()> {
    let mut wanted: Vec<IpAddr> = wanted.iter().map(|node| node.address()).collect();
    wanted.sort();
    cluster.wait(
        &format!("every node's DNS names {wanted:?}"),
        TIMEOUT,
        || {
            let running = cluster.nodes().iter().filter(|node| node.is_running());
            for node in running.filter(|node| !silent.contains(&node.name())) {
                let found = node.resolve(NAME)?;
                ensure!(
                    found == wanted,
                    "the DNS of {} names {found:?}",
                    node.name()
                );
            }
            Ok(())
        },
    )
}

#[test]
fn a_killed_worker_is_out_of_every_dns_at_once_and_back_when_it_starts() -> Result<()> {
    let phases =
        Phases::of("a killed worker is out of every node's DNS at once, and back when it starts");
    let cluster = Cluster::of(3).workers(2).with(LONG_LEASE).start()?;
    let w1 = cluster.node("w1");
    let w2 = cluster.node("w2");
    register_web(&[w1, w2])?;
    wait_dns(&cluster, &[], &[w1, w2])?;
    phases.phase("kill -9 of w1");
    w1.kill()?;
    let (took, gone) = wait::timed(|| wait_dns(&cluster, &[], &[w2]));
    gone?;
    phases.phase(&format!(
        "gone after {} ms; w1 starts again with its data",
        took.as_millis()
    ));
    w1.start()?;
    wait_dns(&cluster, &[], &[w1, w2])
}

#[test]
fn l1_a_paused_worker_is_out_of_dns_but_keeps_its_session() -> Result<()> {
    let phases = Phases::of("a paused worker is out of DNS, but keeps its session");
    let cluster = Cluster::of(3).workers(2).start()?;
    let w1 = cluster.node("w1");
    let w2 = cluster.node("w2");
    register_web(&[w1, w2])?;
    wait_dns(&cluster, &[], &[w1, w2])?;
    let made: serde_json::Value = w1
        .http_put("/v1/session/create", r#"{"LockDelay": "0s"}"#)?
        .json()?;
    let session = made["ID"].as_str().unwrap_or_default().to_owned();
    w1.http_put(&format!("/v1/kv/lock?acquire={session}"), "w1")?
        .ok()?;

    phases.phase("w1 is paused, as by a migration: out of DNS when its lease expires");
    w1.pause()?;
    let (took, gone) = wait::timed(|| wait_dns(&cluster, &["w1"], &[w2]));
    gone?;
    phases.phase(&format!(
        "gone after {} ms; it resumes before its session ends",
        took.as_millis()
    ));
    w1.resume()?;
    wait_dns(&cluster, &[], &[w1, w2])?;
    let entry: serde_json::Value = w2.http_get("/v1/kv/lock")?.json()?;
    ensure!(
        entry[0]["Session"] == session.as_str(),
        "it must still have its lock: {entry}"
    );

    phases.phase("paused for longer, its session ends and the lock is released");
    w1.pause()?;
    cluster.wait("the lock is released", TIMEOUT, || {
        let entry: serde_json::Value = w2.http_get("/v1/kv/lock")?.json()?;
        ensure!(entry[0].get("Session").is_none(), "{entry}");
        Ok(())
    })?;
    w1.resume()?;
    wait_dns(&cluster, &[], &[w1, w2])
}

#[test]
fn l1_a_short_lease_expires_too() -> Result<()> {
    let _phases = Phases::of("a paused worker is out of DNS also if leases are short");
    let cluster = Cluster::of(1).workers(1).prepare()?;
    for node in cluster.nodes() {
        node.reconfigure(|settings| settings.more = "timing: {lease: 300ms, grace: 9s}\n".into());
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    let worker = cluster.node("w1");
    register_web(&[worker])?;
    wait_dns(&cluster, &[], &[worker])?;
    worker.pause()?;
    wait_dns(&cluster, &["w1"], &[])
}

#[test]
fn a_killed_leader_is_replaced_and_out_of_dns() -> Result<()> {
    let phases = Phases::of("a killed leader is replaced, and its services are out of DNS");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    let leader = cluster.leader()?;
    register_web(&[worker, leader])?;
    wait_dns(&cluster, &[], &[worker, leader])?;
    phases.phase(&format!("kill -9 of {}, which leads", leader.name()));
    leader.kill()?;
    let (took, writes) = wait::timed(|| {
        cluster.wait("a write succeeds again", TIMEOUT, || {
            worker.kv_put("after", "the leader")
        })
    });
    writes?;
    phases.phase(&format!("writes again after {} ms", took.as_millis()));
    wait_dns(&cluster, &[], &[worker])
}

#[test]
fn a_paused_leader_is_replaced_and_follows_afterwards() -> Result<()> {
    let phases = Phases::of("a paused leader is replaced, and follows afterwards");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    let leader = cluster.leader()?;
    register_web(&[worker, leader])?;
    wait_dns(&cluster, &[], &[worker, leader])?;
    leader.pause()?;
    cluster.wait("a write succeeds again", TIMEOUT, || {
        worker.kv_put("after", "the pause")
    })?;
    wait_dns(&cluster, &[leader.name()], &[worker])?;
    phases.phase("it resumes, follows the new leader, and is in DNS again");
    leader.resume()?;
    wait_dns(&cluster, &[], &[worker, leader])?;
    cluster.wait("it has what was written meanwhile", TIMEOUT, || {
        let found = leader.kv_get("after")?;
        ensure!(found.as_deref() == Some(b"the pause"), "it reads {found:?}");
        Ok(())
    })
}

#[test]
fn l4_an_election_removes_no_live_node_from_dns() -> Result<()> {
    let phases = Phases::of("an election removes no live node from DNS");
    let cluster = Cluster::of(3).workers(2).start()?;
    let w1 = cluster.node("w1");
    let w2 = cluster.node("w2");
    register_web(&[w1, w2])?;
    wait_dns(&cluster, &[], &[w1, w2])?;
    let leader = cluster.leader()?;
    phases.phase(&format!(
        "{} dies; the workers behind it must stay in DNS all the while",
        leader.name()
    ));
    leader.kill()?;
    wait::holds_for(
        "both workers are in every DNS",
        Duration::from_secs(6),
        || {
            for node in cluster.nodes().iter().filter(|node| node.is_running()) {
                let found = node.resolve(NAME)?.len();
                ensure!(
                    found == 2,
                    "the DNS of {} names {found} of them",
                    node.name()
                );
            }
            Ok(())
        },
    )
}

#[test]
fn a_worker_s_dns_answers_without_any_server() -> Result<()> {
    let phases = Phases::of("a worker's DNS answers without any server");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    register_web(&[worker])?;
    wait_dns(&cluster, &[], &[worker])?;
    phases.phase("all servers are killed");
    for server in cluster.servers() {
        server.kill()?;
    }
    wait::holds_for(
        "the worker's DNS names the service",
        Duration::from_secs(4),
        || {
            let found = worker.resolve(NAME)?;
            ensure!(found == [worker.address()], "it names {found:?}");
            Ok(())
        },
    )
}

#[test]
fn l2_a_machine_that_shuts_down_leaves_dns_at_once() -> Result<()> {
    let phases =
        Phases::of("a node leaves DNS when its machine shuts down, and returns after the boot");
    let cluster = Cluster::of(3).workers(1).prepare()?;
    let programs = cluster.folder().join("bin");
    std::fs::create_dir(&programs)?;
    // What systemd says from the beginning of a shutdown on.
    let systemctl = programs.join("systemctl");
    std::fs::write(&systemctl, "#!/bin/sh\necho stopping\n")?;
    std::fs::set_permissions(&systemctl, std::fs::Permissions::from_mode(0o755))?;
    let path = format!("{}:/usr/bin:/bin", programs.display());
    for node in cluster.nodes() {
        let path = path.clone();
        node.reconfigure(|settings| drop(settings.environment.insert("PATH".to_owned(), path)));
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    let leader = cluster.leader()?;
    let watcher = cluster.follower()?;
    for node in [cluster.node("w1"), leader] {
        let name = format!("{}.node.dev.test", node.name());
        phases.phase(&format!("{} shuts down", node.name()));
        let (took, out) = wait::timed(|| {
            node.signal(Signal::TERM)?;
            cluster.wait("it is out of DNS", Duration::from_secs(10), || {
                let found = watcher.resolve(&name)?;
                ensure!(found.is_empty(), "it names {found:?}");
                Ok(())
            })
        });
        out?;
        eprintln!("    out of DNS after {} ms", took.as_millis());
        node.exit(TIMEOUT)?;
        node.start()?;
        cluster.wait("it is back", TIMEOUT, || {
            let found = watcher.resolve(&name)?;
            ensure!(found == [node.address()], "it names {found:?}");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn l2_a_restarted_agent_stays_in_dns() -> Result<()> {
    let phases = Phases::of("a node whose agent restarts within ten seconds stays in DNS");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    register_web(&[worker])?;
    wait_dns(&cluster, &[], &[worker])?;
    phases.phase("w1 gets SIGTERM, announces its restart, and starts again");
    let status = worker.terminate()?;
    ensure!(status.success(), "it ended with {status}");
    let watcher = cluster.node("s1");
    wait::holds_for(
        "it stays in DNS while it restarts",
        Duration::from_secs(2),
        || {
            ensure!(watcher.resolve(NAME)? == [worker.address()], "it is out");
            Ok(())
        },
    )?;
    worker.start()?;
    wait::holds_for(
        "it stays in DNS after the start",
        Duration::from_secs(4),
        || {
            ensure!(watcher.resolve(NAME)? == [worker.address()], "it is out");
            Ok(())
        },
    )
}

#[test]
fn l2_a_flapping_node_keeps_the_names_that_have_no_other_address() -> Result<()> {
    let phases = Phases::of("a worker fails three times, and then runs again");
    let timing = "timing: {grace: 5m}\n";
    let cluster = Cluster::of(1).workers(2).with(timing).start()?;
    let w1 = cluster.node("w1");
    let w2 = cluster.node("w2");
    register_web(&[w1, w2])?;
    let body = r#"{"Name": "search", "Port": 90}"#;
    w1.http_put("/v1/agent/service/register", body)?.ok()?;
    let wait_search = |wanted: &[IpAddr]| {
        cluster.wait(&format!("search has {wanted:?}"), TIMEOUT, || {
            let found = w2.resolve("search.service.dev.test")?;
            ensure!(found == wanted, "it has {found:?}");
            Ok(())
        })
    };
    for _ in 0..3 {
        wait_search(&[w1.address()])?;
        w1.kill()?;
        wait_search(&[])?;
        w1.start()?;
    }
    wait_search(&[w1.address()])?;
    ensure!(w2.resolve(NAME)? == [w2.address()]);
    phases.phase("the worker freezes");
    w1.pause()?;
    wait_search(&[])
}
