//! Nodes of the previous release and today's in one cluster, as during every upgrade.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::images::{self, Acknowledged, Client};
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, Node, binary, ledger};
use serde_json::{Value, json};

use crate::docker::volumes::{self, shop::Shop};

const SOON: Duration = Duration::from_secs(60);
/// Clients that write all the time.
const WRITERS: u64 = 2;

/// What works through every node in every phase.
struct Work<'a> {
    cluster: &'a Cluster,
    old: &'a Path,
    client: Client,
    /// Of all phases.
    images: Acknowledged,
}

impl Work<'_> {
    fn goes_on(&self, phase: &str) -> Result<()> {
        let cluster = self.cluster;
        cluster.wait_serving()?;
        for node in cluster.nodes() {
            self.is_shared(phase, node)
                .with_context(|| format!("{phase}, through {}", node.name()))?;
        }
        for program in [self.old, &binary::swarmer()?] {
            let mut status = Command::new(program);
            let address = cluster.node("s2").http_address().to_string();
            let output = run(status.arg("status").env("SWARMER_HTTP", address))?;
            for node in cluster.nodes() {
                let line = format!("\n{} ", node.name());
                ensure!(output.contains(&line), "{}: {output}", program.display());
            }
        }
        // One that changes its program, and one that has today's in most phases.
        for server in ["s1", "s2"].map(|name| cluster.node(name)) {
            let before = self.images.count();
            let name = format!("{}/{phase}", server.name());
            let pusher = self.client.push(&name, [server], &self.images)?;
            cluster.wait("an image is pushed", SOON, || {
                ensure!(self.images.count() > before, "none through {name}");
                Ok(())
            })?;
            drop(pusher);
        }
        cluster.wait("every server serves every image", SOON, || {
            self.client.check(&self.images, cluster.servers())
        })
    }

    /// What is stored through `node` is found on all others.
    fn is_shared(&self, phase: &str, node: &Node) -> Result<()> {
        let name = node.name();
        let id = format!("{phase}-{name}");
        let put = |path: &str, body: &str| {
            let answer = node.http_put(path, body)?;
            answer.ok().with_context(|| format!("PUT {path}"))?;
            Ok::<_, anyhow::Error>(answer.text().trim().to_owned())
        };
        let session: Value =
            serde_json::from_str(&put("/v1/session/create", r#"{"LockDelay": "0s"}"#)?)?;
        let session = session["ID"].as_str().context("no session")?;
        let locked = put(&format!("/v1/kv/{id}?acquire={session}"), phase)?;
        ensure!(locked == "true", "no lock: {locked}");
        let check = json!({"TTL": "1h", "Status": "passing"});
        let service = json!({"Name": id, "Port": 80, "Check": check});
        put("/v1/agent/service/register", &service.to_string())?;
        for other in self.cluster.nodes() {
            let entry: Value = other.http_get(&format!("/v1/kv/{id}"))?.json()?;
            ensure!(entry[0]["Session"] == session, "{}: {entry}", other.name());
            self.cluster.wait("the service is known", SOON, || {
                let found = other.resolve(&format!("{id}.service.dev.test"))?;
                ensure!(found == [node.address()], "{}: {found:?}", other.name());
                let rows: Value = other
                    .http_get(&format!("/v1/health/service/{id}"))?
                    .json()?;
                ensure!(rows[0]["Node"]["Node"] == name, "{rows}");
                Ok(())
            })?;
        }
        put(&format!("/v1/agent/service/deregister/{id}"), "")?;
        put(&format!("/v1/session/destroy/{session}"), "")?;
        let entry: Value = node.http_get(&format!("/v1/kv/{id}"))?.json()?;
        ensure!(entry[0]["Session"].is_null(), "still locked: {entry}");
        Ok(())
    }
}

/// Stops a node and starts it with another program, on its disk or a blank one.
fn becomes(node: &Node, program: Option<&Path>, blank: bool) -> Result<()> {
    node.terminate()?;
    if blank {
        node.wipe()?;
        std::fs::remove_dir_all(node.folder().join("registry"))?;
    }
    node.run_with(program);
    node.start()
}

#[test]
#[ignore = "make release-check"]
fn a_server_and_a_worker_of_the_previous_release_work_with_todays() -> Result<()> {
    if !needs::met(images::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a server and a worker of the previous release work with today's");
    let old = binary::previous_release()?;
    let cluster = Cluster::of(3).workers(2).registry().prepare()?;
    let server = cluster.node("s1");
    for node in [server, cluster.node("w1")] {
        node.run_with(Some(&old));
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    let work = Work {
        cluster: &cluster,
        old: &old,
        client: Client::of(&cluster)?,
        images: Acknowledged::default(),
    };
    let ledger = ledger::while_writing(&cluster, WRITERS, |_| {
        phases.phase("the old server leads");
        cluster.make_leader("s1")?;
        work.goes_on("leads")?;

        phases.phase("the old server follows");
        cluster.make_leader("s2")?;
        work.goes_on("follows")?;

        phases.phase("a new server takes its place");
        becomes(server, None, true)?;
        work.goes_on("replaced")?;

        phases.phase("an old server takes the place of that");
        becomes(server, Some(&old), true)?;
        work.goes_on("back")?;

        phases.phase("every node goes back to the old program, with what the new one has stored");
        for node in cluster.nodes() {
            becomes(node, Some(&old), false)?;
            cluster.wait_serving()?;
        }
        work.goes_on("all-old")?;

        phases.phase("and forward again");
        for node in cluster.nodes() {
            becomes(node, None, false)?;
            cluster.wait_serving()?;
        }
        work.goes_on("all-new")
    })?;
    phases.phase(&format!("{} acknowledged writes", ledger.acknowledged()));
    for node in cluster.nodes() {
        ledger.check(node, "consistent")?;
    }
    cluster.still_serves()
}

/// The Swarm's id, and the container on each node.
fn swarm(cluster: &Cluster) -> Result<Vec<String>> {
    let id = ["info", "--format", "{{.Swarm.Cluster.ID}}"];
    let mut found = vec![cluster.engine("s1").docker(&id)?];
    for node in cluster.nodes() {
        found.push(cluster.engine(node.name()).docker(&["ps", "-q"])?);
    }
    ensure!(
        found.iter().all(|part| !part.trim().is_empty()),
        "{found:?}"
    );
    Ok(found)
}

#[test]
#[ignore = "make release-check"]
fn a_swarm_and_its_containers_stay_while_the_agents_change() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a Swarm and its containers stay while the agents change");
    let old = binary::previous_release()?;
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(1).in_lab(&lab).docker().prepare()?;
    cluster.run_with(Some(&old));
    cluster.start_all()?;
    let healthy = || {
        let wait = [
            "status",
            "--wait-healthy",
            "--nodes",
            "4",
            "--timeout",
            "5m",
        ];
        run(&mut cluster.swarmer("s1", &wait)?).map(drop)
    };
    cluster.wait_serving()?;
    healthy()?;
    for node in cluster.nodes() {
        cluster.engine(node.name()).import_busybox("busybox:test")?;
    }
    let create =
        "service create --no-resolve-image --name sleeper --mode global busybox:test sleep 3600";
    let create: Vec<&str> = create.split(' ').collect();
    cluster.engine("s1").docker(&create)?;
    let before = swarm(&cluster)?;
    for (program, what) in [(None, "today's"), (Some(&*old), "the old")] {
        for node in cluster.nodes() {
            becomes(node, program, false)?;
            cluster.wait_serving()?;
            healthy()?;
        }
        phases.phase(&format!("all run {what} program"));
        let now = swarm(&cluster)?;
        ensure!(now == before, "{now:?}, not {before:?}");
    }
    cluster.still_serves()
}

#[test]
#[ignore = "make release-check"]
fn pinned_data_moves_between_the_previous_release_and_todays() -> Result<()> {
    if !volumes::is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("a volume is moved, backed up and restored between two versions");
    let old = binary::previous_release()?;
    let new = binary::swarmer()?;
    let cluster = volumes::start(1, 1)?;
    let server = cluster.node("s1");
    let worker = cluster.node("w1");
    let shop = Shop::deploy(&cluster, "node.platform.os == linux", "--pin")?;
    // The command line always has the worker's version, so it also talks to a server of the other one.
    let swarmer = |program: &Path, line: &str| {
        let mut command = server.command(program);
        run(command.arg("--json").args(line.split(' ')))
    };
    for (on_server, on_worker) in [(&new, &old), (&old, &new)] {
        phases.phase(&format!("the server runs {}", on_server.display()));
        becomes(server, Some(on_server), false)?;
        becomes(worker, Some(on_worker), false)?;
        cluster.wait_serving()?;
        swarmer(on_worker, "status --wait-healthy --nodes 2 --timeout 3m")?;
        for node in ["w1", "s1", "w1"] {
            swarmer(on_worker, &format!("volume move shop_db {node}"))?;
            shop.runs_on(node)?;
        }
        let file = "/var/lib/docker/volumes/shop_db/_data/marker";
        let marker = on_server.display().to_string();
        let sh = |script: String| run(worker.command("sh").args(["-ec", &script]));
        sh(format!("printf %s {marker} >{file}"))?;
        swarmer(on_worker, "volume backup shop_db --every 1h")?;
        sh(format!("rm {file}"))?;
        if on_server == &new {
            // The first restore loses the rows that were written after the backup.
            shop.is_whole_on("w1")?;
        }
        swarmer(on_worker, "volume restore shop_db --yes")?;
        let restored = sh(format!("cat {file}"))?;
        ensure!(restored == marker, "{restored}");
        shop.runs_on("w1")?;
    }
    cluster.still_serves()
}
