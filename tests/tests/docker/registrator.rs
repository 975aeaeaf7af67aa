//! The registrator: containers of real Docker Engines are services in DNS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::wait;

const IMAGE: &str = "busybox:test";
/// Until a change of a container is in every node's DNS: a second, or more on a busy machine.
const SOON: Duration = Duration::from_secs(20);
/// For engines to start and join, on two busy cores.
const JOINS_WITHIN: Duration = Duration::from_secs(90);

/// Starts a web server of busybox on `node`, as the container and the service `name`. `more` is for options that
/// contain spaces.
fn run(cluster: &Cluster, node: &str, name: &str, options: &str, more: &[&str]) -> Result<()> {
    let named = format!("SERVICE_NAME={name}");
    let start = ["run", "-d", "--name", name, "-e", &named];
    let options: Vec<&str> = options.split(' ').collect();
    let web = [IMAGE, "httpd", "-f", "-p", "80"];
    let words = [&start[..], &options, more, &web].concat();
    cluster.engine(node).docker(&words).map(drop)
}

/// Fails unless the DNS of `asked` has exactly `nodes` for a service.
fn resolves_to(cluster: &Cluster, asked: &str, service: &str, nodes: &[&str]) -> Result<()> {
    let found = cluster
        .node(asked)
        .resolve(&format!("{service}.service.dev.test"))?;
    let mut wanted: Vec<_> = nodes
        .iter()
        .map(|node| cluster.node(node).address())
        .collect();
    wanted.sort();
    ensure!(found == wanted, "{asked} answers {found:?}, not {wanted:?}");
    Ok(())
}

/// Waits until it does, and prints how long that took.
fn wait_resolves_to(
    cluster: &Cluster,
    asked: &str,
    service: &str,
    nodes: &[&str],
) -> Result<Duration> {
    let fact = format!("{service} is {nodes:?} on {asked}");
    let (took, named) =
        wait::timed(|| cluster.wait(&fact, SOON, || resolves_to(cluster, asked, service, nodes)));
    named?;
    eprintln!("    {fact} after {} ms", took.as_millis());
    Ok(took)
}

/// Connects to a service at the address and port in DNS.
fn accepts_connections(cluster: &Cluster, asked: &str, service: &str) -> Result<()> {
    let found = cluster
        .node(asked)
        .dig(&format!("{service}.service.dev.test"), "SRV")?;
    let record = found
        .data("SRV")
        .into_iter()
        .next()
        .context("no SRV record")?;
    let port = record.split(' ').nth(2).context("no port")?.parse()?;
    let name = format!("{service}.service.dev.test");
    let address = cluster.node(asked).resolve(&name)?;
    let address = *address.first().context("no address")?;
    let to = SocketAddr::new(address, port);
    let connected = cluster.node(asked).place().connect(to);
    connected
        .map(drop)
        .with_context(|| format!("connect to {to}"))
}

#[test]
fn running_containers_are_in_dns() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("running containers are in DNS on every node");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    for node in ["s1", "w1"] {
        cluster.engine(node).import_busybox(IMAGE)?;
    }

    phases.phase("docker run -d -P -e SERVICE_NAME=web on the worker is web on the server");
    run(&cluster, "w1", "web", "-P --expose 80", &[])?;
    wait_resolves_to(&cluster, "s1", "web", &["w1"])?;
    accepts_connections(&cluster, "s1", "web")?;

    phases.phase("the same on another node: two addresses; stopped: one again");
    run(&cluster, "s1", "web", "-P --expose 80", &[])?;
    wait_resolves_to(&cluster, "w1", "web", &["s1", "w1"])?;
    cluster.engine("s1").docker(&["stop", "-t", "0", "web"])?;
    wait_resolves_to(&cluster, "w1", "web", &["w1"])?;
    cluster.engine("s1").docker(&["start", "web"])?;
    wait_resolves_to(&cluster, "w1", "web", &["s1", "w1"])?;

    phases.phase("a container that is told to stop leaves DNS, and returns if it does not end");
    a_stop_signal_counts(&cluster)?;
    phases.phase("Docker's health check decides whether it is in DNS");
    docker_s_health_check_counts(&cluster)?;
    phases.phase("a check that is a command runs in the container");
    a_command_check_counts(&cluster)?;
    phases.phase("a container that was removed while the agent was down is out of DNS afterwards; the others are not");
    the_agent_comes_back(&cluster)?;
    phases.phase("the engine dies with its containers and starts again");
    the_engine_comes_back(&cluster)?;
    cluster.still_serves()
}

fn a_stop_signal_counts(cluster: &Cluster) -> Result<()> {
    run(cluster, "w1", "deaf", "-p 8092:80 --stop-timeout 1", &[])?;
    wait_resolves_to(cluster, "s1", "deaf", &["w1"])?;
    // As PID 1 it ignores signals that it doesn't handle.
    let signal = |name| cluster.engine("w1").docker(&["kill", "-s", name, "deaf"]);
    signal("USR1")?;
    wait::holds_for("deaf is in DNS", Duration::from_secs(1), || {
        resolves_to(cluster, "s1", "deaf", &["w1"])
    })?;
    signal("TERM")?;
    wait_resolves_to(cluster, "s1", "deaf", &[])?;
    wait_resolves_to(cluster, "s1", "deaf", &["w1"]).map(drop)
}

fn docker_s_health_check_counts(cluster: &Cluster) -> Result<()> {
    let options = "-P --expose 80 --health-retries 1 --health-interval 1s";
    let check = ["--health-cmd", "[ ! -e /tmp/sick ]"];
    run(cluster, "w1", "frail", options, &check)?;
    wait_resolves_to(cluster, "s1", "frail", &["w1"])?;
    let inside = |line: &str| {
        let engine = cluster.engine("w1");
        engine.docker(&["exec", "frail", "sh", "-c", line])
    };
    inside("echo > /tmp/sick")?;
    wait_resolves_to(cluster, "s1", "frail", &[])?;
    inside("rm /tmp/sick")?;
    wait_resolves_to(cluster, "s1", "frail", &["w1"]).map(drop)
}

fn a_command_check_counts(cluster: &Cluster) -> Result<()> {
    let options = "-p 8081:80 -l SERVICE_CHECK_INTERVAL=1s";
    let check = ["-e", "SERVICE_CHECK_CMD=cat /tmp/fit || exit 2"];
    run(cluster, "w1", "checked", options, &check)?;
    cluster.wait("the check has failed in the container", SOON, || {
        let checks = cluster.node("w1").http_get("/v1/agent/checks")?;
        ensure!(checks.text().contains("No such file"), "{}", checks.text());
        Ok(())
    })?;
    resolves_to(cluster, "s1", "checked", &[])?;
    let fit = ["exec", "checked", "sh", "-c", "echo > /tmp/fit"];
    cluster.engine("w1").docker(&fit)?;
    wait_resolves_to(cluster, "s1", "checked", &["w1"]).map(drop)
}

fn the_agent_comes_back(cluster: &Cluster) -> Result<()> {
    let agent = cluster.node("w1");
    let body = r#"{"Name":"byhand","Port":7}"#;
    let put = agent.http_put("/v1/agent/service/register", body)?;
    put.ok()?;
    wait_resolves_to(cluster, "s1", "byhand", &["w1"])?;
    agent.kill()?;
    cluster.engine("w1").docker(&["rm", "-f", "frail"])?;
    agent.start()?;
    wait_resolves_to(cluster, "s1", "web", &["s1", "w1"])?;
    wait_resolves_to(cluster, "s1", "frail", &[])?;
    wait_resolves_to(cluster, "s1", "byhand", &["w1"])?;
    // Out of the catalog, not only out of DNS.
    cluster.wait("nothing is left of frail", SOON, || {
        let rows = cluster
            .node("s1")
            .http_get("/v1/catalog/service/frail")?
            .text();
        ensure!(rows == "[]", "{rows}");
        Ok(())
    })
}

fn the_engine_comes_back(cluster: &Cluster) -> Result<()> {
    run(cluster, "w1", "phoenix", "-p 8090:80 --restart always", &[])?;
    wait_resolves_to(cluster, "s1", "phoenix", &["w1"])?;
    let agent = cluster.node("w1").pid()?;
    cluster.engine("w1").kill()?;
    cluster.engine("w1").resume()?;
    wait_resolves_to(cluster, "s1", "web", &["s1"])?;
    wait_resolves_to(cluster, "s1", "phoenix", &["w1"])?;
    cluster.wait("phoenix answers", SOON, || {
        accepts_connections(cluster, "s1", "phoenix")
    })?;
    resolves_to(cluster, "s1", "byhand", &["w1"])?;
    ensure!(cluster.node("w1").pid()? == agent && cluster.node("w1").is_running());
    run(cluster, "w1", "after", "-p 8091:80", &[])?;
    wait_resolves_to(cluster, "s1", "after", &["w1"]).map(drop)
}

#[test]
fn a_swarm_service_is_registered_where_its_tasks_run() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a Swarm service with host ports is registered where its tasks run");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    for node in ["s1", "w1"] {
        cluster.engine(node).import_busybox(IMAGE)?;
    }
    cluster.wait("both engines are in one Swarm", JOINS_WITHIN, || {
        let listed = cluster.engine("s1").docker(&["node", "ls"])?;
        ensure!(listed.matches("Ready").count() == 2, "{listed}");
        Ok(())
    })?;

    phases.phase(
        "one task on each node, with its name in a label of the service, which only managers see",
    );
    let port = ["--publish", "mode=host,target=80,published=8088"];
    let create = [
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "--mode",
        "global",
    ];
    let label = ["--name", "shop", "--label", "SERVICE_NAME=mall"];
    let create = [
        &create[..],
        &port,
        &label,
        &[IMAGE, "httpd", "-f", "-p", "80"],
    ]
    .concat();
    cluster.engine("s1").docker(&create)?;
    cluster.wait("mall is on both nodes", JOINS_WITHIN, || {
        resolves_to(&cluster, "w1", "mall", &["s1", "w1"])
    })?;
    accepts_connections(&cluster, "s1", "mall")?;
    resolves_to(&cluster, "s1", "shop", &[])?;

    phases.phase("a drained node has no task, and no service");
    let drain = ["node", "update", "--availability", "drain", "w1"];
    cluster.engine("s1").docker(&drain)?;
    wait_resolves_to(&cluster, "w1", "mall", &["s1"])?;

    phases.phase("the service is removed, and its name with it");
    cluster.engine("s1").docker(&["service", "rm", "shop"])?;
    wait_resolves_to(&cluster, "w1", "mall", &[])?;
    cluster.still_serves()
}
