//! `docs/migrate.md`, as it is written there: hosts with a Swarm that runs, and keys from Consul.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::Need;
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::{Cluster, Node, binary, needs};

const CONSUL: &str = "consul/consul";
/// For engines to start, join and run tasks.
const TAKES: Duration = Duration::from_secs(120);
const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const FILE: &str = "
version: '3.8'
services:
  web:
    image: busybox:test
    command: sleep 86400
    deploy: { replicas: 3 }
";

const COMPOSE: &str = "
services:
  db:
    image: busybox:test
    container_name: db
    restart: always
    command: sleep 86400
    volumes: ['db:/data']
    deploy: { placement: { constraints: [node.hostname == s1] } }
volumes: { db: {} }
";

/// Three engines in a Swarm that no agent has made, with a stack that Docker's own command deployed.
fn plain_swarm(cluster: &Cluster) -> Result<String> {
    let docker = |node: &str, line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        cluster.engine(node).docker(&words)
    };
    let first = cluster.node("s1").address();
    docker("s1", &format!("swarm init --advertise-addr {first}"))?;
    let token = docker("s1", "swarm join-token -q manager")?;
    for name in ["s2", "s3"] {
        let own = cluster.node(name).address();
        let join = format!(
            "swarm join --advertise-addr {own} --token {} {first}:2377",
            token.trim()
        );
        docker(name, &join)?;
    }
    for name in SERVERS {
        cluster.engine(name).import_busybox("busybox:test")?;
    }
    let file = cluster.folder().join("shop.yml");
    fs::write(&file, FILE)?;
    let deploy = format!(
        "stack deploy --resolve-image never -c {} shop",
        file.display()
    );
    docker("s1", &deploy)?;
    cluster.wait("Docker runs the stack", TAKES, || {
        let listed = docker("s1", "service ls --format {{.Replicas}}")?;
        ensure!(listed.trim() == "3/3", "{listed}");
        Ok(())
    })?;
    running(cluster)
}

/// The containers on all hosts, and which Swarm they belong to.
fn running(cluster: &Cluster) -> Result<String> {
    let mut found = cluster
        .engine("s1")
        .docker(&["info", "--format", "{{.Swarm.Cluster.ID}}"])?;
    for name in SERVERS {
        found += &cluster.engine(name).docker(&["ps", "-q"])?;
    }
    Ok(found)
}

/// Consul on a host, with a key and its flags; what its command exports.
fn keys_of_consul(server: &Node) -> Result<String> {
    let program = binary::target_directory()?.join(CONSUL);
    let consul = |line: &str| {
        let mut command = server.command(&program);
        command.env("CONSUL_HTTP_ADDR", "127.0.0.1:18500");
        command.args(line.split(' '));
        command
    };
    let agent = "agent -dev -bind=127.0.0.1 -http-port=18500 -grpc-port=-1 -dns-port=-1 -serf-lan-port=18301 \
                 -serf-wan-port=18302 -server-port=18300";
    let line = agent.split_whitespace().collect::<Vec<_>>().join(" ");
    let log = server.folder().join("consul.log");
    let _consul = Process::spawn("consul", consul(&line), &log)?;
    harness::wait::until("Consul takes a key", TAKES, || {
        harness::wait::briefly(Duration::from_millis(200));
        process::run(&mut consul("kv put -flags=42 shop/greeting hello"))
    })?;
    process::run(&mut consul("kv export"))
}

#[test]
#[ignore = "make release-check"]
fn a_swarm_and_consul_s_keys_move_in() -> Result<()> {
    let needed = [lab::ENGINE_NEEDS, &[Need::Target(CONSUL)]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("three hosts with a plain Swarm get the agent");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).in_lab(&lab).docker().prepare()?;
    let before = plain_swarm(&cluster)?;

    phases.phase("the agents start: one cluster, the same Swarm, and no container was touched");
    cluster.start_all()?;
    cluster.wait_serving()?;
    let server = cluster.node("s1");
    let swarmer = |words: &[&str]| process::run(&mut server.swarmer_as_root(words)?);
    cluster.wait("all is well", TAKES, || {
        swarmer(&["status", "--wait-healthy", "--timeout", "5s"])
    })?;
    let after = running(&cluster)?;
    ensure!(before == after, "{before}, then {after}");
    eprint!("{}", swarmer(&["status"])?);

    phases.phase("swarmer deploys the same file, and has nothing to change");
    let file = cluster.folder().join("shop.yml");
    let file = file.to_str().context("no text")?;
    let planned = swarmer(&["deploy", "--dry-run", "--name", "shop", file])?;
    ensure!(planned.contains("is unchanged"), "{planned}");

    phases.phase("a volume that Compose has left on its host is found by the project's name");
    let docker = |words: &[&str]| cluster.engine("s1").docker(words);
    let write = "echo rows >/data/file";
    docker(&[
        "run",
        "--rm",
        "-v",
        "blog_db:/data",
        "busybox:test",
        "sh",
        "-c",
        write,
    ])?;
    let compose = cluster.folder().join("compose.yml");
    fs::write(&compose, COMPOSE)?;
    let compose = compose.to_str().context("no text")?;
    swarmer(&["deploy", "--name", "blog", compose])?;
    let task = docker(&["ps", "-q", "--filter", "name=blog_db"])?;
    let found = docker(&["exec", task.trim(), "cat", "/data/file"])?;
    ensure!(found == "rows\n", "{found:?}");

    phases.phase("Consul's keys are imported");
    let export = cluster.folder().join("keys.json");
    fs::write(&export, keys_of_consul(server)?)?;
    swarmer(&["kv", "import", export.to_str().context("no text")?])?;
    let read = swarmer(&["kv", "get", "-detailed", "shop/greeting"])?;
    ensure!(read.contains("hello") && read.contains("42"), "{read}");
    Ok(())
}
