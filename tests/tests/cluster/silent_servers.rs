//! A server that loses power closes no connection: whoever used it must notice by itself. No other node may leave DNS
//! for it, and a node without a leader says so, whoever died first.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{Cluster, Node, needs, wait};

const NAME: &str = "web.service.dev.test";
/// For leases, elections and DNS, on two busy cores.
const SETTLES: Duration = Duration::from_secs(45);
/// Longer than a lease (2 s) and an election.
const WATCHED: Duration = Duration::from_secs(5);

/// Cuts `workers` off from all servers but `relay` until they renew their leases through it, and restores the links.
fn renew_through(cluster: &Cluster, relay: &str, workers: &[&Node]) -> Result<()> {
    for worker in workers {
        for server in cluster.servers().filter(|server| server.name() != relay) {
            cluster.net().cut(worker.name(), server.name())?;
        }
    }
    wait::sleep(
        "the workers find the only server that they reach",
        Duration::from_secs(4),
    );
    cluster.net().heal_all()
}

/// The DNS answers of all nodes but `dead` during [`WATCHED`]: how many there were, and those that lack a worker.
fn watch_dns(cluster: &Cluster, dead: &str, workers: usize) -> (usize, Vec<String>) {
    let mut answers = 0;
    let mut wrong = Vec::new();
    // A node may be missing only briefly, so the pauses stay shorter than those of `wait::holds_for`.
    let start = Instant::now();
    while start.elapsed() < WATCHED {
        for node in cluster.nodes().iter().filter(|node| node.name() != dead) {
            answers += 1;
            match node.resolve(NAME) {
                Ok(found) if found.len() == workers => {}
                found => wrong.push(format!("{} names {found:?}", node.name())),
            }
        }
        wait::briefly(Duration::from_millis(5));
    }
    (answers, wrong)
}

#[test]
fn l3_no_healthy_node_leaves_dns_when_a_server_loses_power() -> Result<()> {
    if !needs::met(lab::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("no healthy node leaves DNS when a server loses power");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(3).in_lab(&lab).start()?;
    let workers: Vec<&Node> = ["w1", "w2", "w3"].map(|name| cluster.node(name)).into();
    for worker in &workers {
        worker
            .http_put(
                "/v1/agent/service/register",
                r#"{"Name": "web", "Port": 80}"#,
            )?
            .ok()?;
    }
    let all_in_dns = || {
        cluster.wait("every node's DNS names all workers", SETTLES, || {
            for node in cluster.nodes() {
                let found = node.resolve(NAME)?;
                ensure!(
                    found.len() == workers.len(),
                    "{} names {found:?}",
                    node.name()
                );
            }
            Ok(())
        })
    };
    let leader = cluster.wait_leader(SETTLES)?;
    let followers = cluster
        .servers()
        .filter(|server| server.name() != leader.name());
    let mut lost = Vec::new();
    for server in followers.chain([leader]) {
        renew_through(&cluster, server.name(), &workers)?;
        all_in_dns()?;
        let role = if cluster.leader()?.name() == server.name() {
            "the leader"
        } else {
            "a follower"
        };
        phases.phase(&format!(
            "{}, {role}, loses power; all workers renewed their leases through it",
            server.name()
        ));
        lab.isolate(server.name())?;
        let (answers, wrong) = watch_dns(&cluster, server.name(), workers.len());
        phases.phase(&format!(
            "{} of {answers} answers lack a healthy worker",
            wrong.len()
        ));
        if let Some(first) = wrong.first() {
            let logs: Vec<String> = cluster.servers().map(Node::log).collect();
            let lines = logs.iter().flat_map(|log| log.lines());
            let leases: Vec<&str> = lines
                .filter(|line| line.contains("lease changed"))
                .collect();
            lost.push(format!("{first}; logged:\n{}", leases.join("\n")));
        }
        lab.heal_all()?;
        cluster.wait_serving()?;
    }
    ensure!(
        lost.is_empty(),
        "healthy workers were out of DNS; first answers:\n{}",
        lost.join("\n")
    );
    Ok(())
}

#[test]
fn a_worker_leaves_a_server_that_is_cut_off_from_the_others() -> Result<()> {
    if !needs::met(lab::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a worker leaves a server that is cut off from the others");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(1).in_lab(&lab).start()?;
    let worker = cluster.node("w1");
    let cut_off = cluster.follower()?;
    renew_through(&cluster, cut_off.name(), &[worker])?;
    let others: Vec<&Node> = cluster
        .servers()
        .filter(|server| server.name() != cut_off.name())
        .collect();
    for other in &others {
        lab.cut(cut_off.name(), other.name())?;
    }
    phases.phase(&format!(
        "{} reaches the worker, but no server",
        cut_off.name()
    ));
    cluster.wait("it has no leader", SETTLES, || {
        let answer = cut_off.http_get("/healthz")?;
        ensure!(answer.status == 503, "it answers {}", answer.text());
        Ok(())
    })?;
    others[0]
        .http_put(
            "/v1/agent/service/register",
            r#"{"Name": "web", "Port": 80}"#,
        )?
        .ok()?;
    let (took, seen) = wait::timed(|| {
        cluster.wait("the worker's DNS has what the others know", SETTLES, || {
            let found = worker.resolve(NAME)?;
            ensure!(found == [others[0].address()], "it names {found:?}");
            Ok(())
        })
    });
    seen?;
    phases.phase(&format!("the worker has it after {} ms", took.as_millis()));
    ensure!(
        worker.http_get("/healthz")?.status == 200,
        "the worker has a leader"
    );
    worker.kv_put("through", "another server")
}

/// Waits until `/healthz` and the metric of `node` tell whether it has a leader.
fn wait_told(cluster: &Cluster, node: &Node, has_leader: bool) -> Result<()> {
    let (status, metric) = if has_leader { (200, 1) } else { (503, 0) };
    cluster.wait(
        &format!("{}'s /healthz answers {status}", node.name()),
        SETTLES,
        || {
            let answer = node.http_get("/healthz")?;
            ensure!(
                answer.status == status,
                "{}: {}",
                answer.status,
                answer.text()
            );
            let page = node.http_get("/metrics")?.text();
            ensure!(
                page.contains(&format!("\nswarmer_leader_known {metric}\n")),
                "{page}"
            );
            Ok(())
        },
    )
}

#[test]
fn a_lost_quorum_is_told_whoever_died_first() -> Result<()> {
    let phases = Phases::of("a lost quorum is told, whoever died first");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    for leader_dies in [true, false] {
        cluster.wait_serving()?;
        let leader = cluster.wait_leader(SETTLES)?;
        let mut followers = cluster
            .servers()
            .filter(|server| server.name() != leader.name());
        let first = followers.next().expect("three");
        let other = followers.next().expect("three");
        let (second, survivor) = if leader_dies {
            (leader, other)
        } else {
            (other, leader)
        };
        first.kill()?;
        cluster.wait("the other two take writes", SETTLES, || {
            survivor.kv_put("two", "left")
        })?;
        wait_told(&cluster, survivor, true)?;
        wait_told(&cluster, worker, true)?;

        let before = [survivor, worker].map(|node| node.log().len());
        // It hangs: no connection is closed.
        second.pause()?;
        for node in [survivor, worker] {
            let (took, told) = wait::timed(|| wait_told(&cluster, node, false));
            told?;
            let why = node.http_get("/healthz")?.text();
            ensure!(why.starts_with("no leader for "), "it says {why}");
            phases.phase(&format!(
                "after {} ms more {} says: {}",
                took.as_millis(),
                node.name(),
                why.trim()
            ));
        }
        wait::sleep("more log lines may come", Duration::from_secs(10));
        for (node, before) in [survivor, worker].into_iter().zip(before) {
            let log = node.log();
            let lines = log[before..].lines().filter(|line| !line.is_empty());
            // A node logs the end of the previous outage up to half a second late.
            let lines = lines.skip_while(|line| line.contains("has a leader again"));
            let lines: Vec<&str> = lines.collect();
            let shown = lines.join("\n");
            phases.phase(&format!("{} logs\n{shown}", node.name()));
            ensure!(
                lines.len() == 1 && shown.contains("no leader for "),
                "{} logs\n{shown}",
                node.name()
            );
        }

        second.resume()?;
        first.start()?;
        for node in [survivor, worker] {
            wait_told(&cluster, node, true)?;
            cluster.wait("the log has the end of it", SETTLES, || {
                ensure!(
                    node.log().contains("the cluster has a leader again"),
                    "not yet"
                );
                Ok(())
            })?;
        }
    }
    Ok(())
}
