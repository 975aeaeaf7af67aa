//! Who may do what through the plain HTTP port: programs on the host, containers, other machines, web pages.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::{Cluster, Node};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);
/// The address of Docker's bridge, where containers find the agent.
const BRIDGE: &str = "172.17.0.1";
const IMAGE: &str = "busybox:test";

/// The answer to a request from a container of `node`'s engine.
fn from_container(cluster: &Cluster, request: &str, body: &str) -> Result<String> {
    let length = body.len();
    let head = format!("Host: {BRIDGE}\r\nConnection: close\r\nContent-Length: {length}");
    let text = format!("{request} HTTP/1.1\r\n{head}\r\n\r\n{body}");
    // The agent takes a client that closes its side for one that is gone.
    let script = format!("(echo -n \"$0\"; sleep 1) | nc {BRIDGE} 8500");
    let run = ["exec", "app", "sh", "-c", &script, &text];
    cluster.engine("s1").docker(&run)
}

/// Fails unless the answer begins with this status and has `part` in it.
fn expect(answer: &str, status: &str, part: &str) -> Result<()> {
    let fine = answer.starts_with(&format!("HTTP/1.1 {status} ")) && answer.contains(part);
    ensure!(fine, "not {status} with {part:?}: {answer}");
    Ok(())
}

/// Starts the agent again with this value of `http.containers`.
fn configure(cluster: &Cluster, containers: &str) -> Result<()> {
    let node = cluster.node("s1");
    node.reconfigure(|settings| {
        settings.more = format!("http: {{ containers: {containers} }}");
    });
    node.restart()?;
    cluster.wait_serving()?;
    cluster.wait("the agent has inspected the container", SOON, || {
        ensure!(!from_container(cluster, "PUT /v1/kv/ready", "")?.is_empty());
        Ok(())
    })
}

/// Registers an HTTP check of `url` through `put`, and returns the output of its first run.
fn checked(
    cluster: &Cluster,
    url: &str,
    put: impl Fn(&str, &str) -> Result<String>,
) -> Result<String> {
    let check = json!({ "ID": url, "Name": "spy", "HTTP": url, "Interval": "1s" });
    let answer = put("/v1/agent/check/register", &check.to_string())?;
    expect(&answer, "200", "")?;
    cluster.wait("the check has run", SOON, || {
        let checks: Value = cluster.node("s1").http_get("/v1/agent/checks")?.json()?;
        let output = checks[url]["Output"].as_str().context("no check")?;
        ensure!(!output.is_empty(), "no output yet");
        Ok(output.to_owned())
    })
}

/// What a program on the host gets, with the status in front as in [`from_container`].
fn from_host(node: &Node, path: &str, body: &str) -> Result<String> {
    let answer = node.http_put(path, body)?;
    Ok(format!("HTTP/1.1 {} \r\n{}", answer.status, answer.text()))
}

/// One server, whose engine runs the container `app`.
fn with_container(lab: &Arc<Lab>) -> Result<Cluster> {
    let cluster = Cluster::of(1).in_lab(lab).docker().start()?;
    cluster.engine("s1").import_busybox(IMAGE)?;
    let run = ["run", "-d", "--name", "app", IMAGE, "sleep", "3600"];
    cluster.engine("s1").docker(&run)?;
    Ok(cluster)
}

fn labelled_service_writes(cluster: &Cluster) -> Result<()> {
    let engine = cluster.engine("s1");
    engine.docker(&["network", "create", "--driver=overlay", "pg"])?;
    let script = format!("(echo -n \"$0\"; sleep 5) | nc {BRIDGE} 8500; sleep 3600");
    for (name, label) in [("other", "--container-label"), ("patroni", "--label")] {
        let request = format!(
            "PUT /v1/kv/leader?cas=0 HTTP/1.1\r\nHost: {BRIDGE}\r\nContent-Length: {}\r\n\r\n{name}",
            name.len()
        );
        let create = format!(
            "service create -d --name {name} {label} swarmer.api=full --network pg --endpoint-mode dnsrr --no-resolve-image {IMAGE} sh -c"
        );
        engine.docker(&Vec::from_iter(
            create.split(' ').chain([&*script, &*request]),
        ))?;
        cluster.wait("the task has its answer", SOON, || {
            let answer = engine.docker(&["service", "logs", "--raw", name])?;
            expect(&answer, if name == "other" { "403" } else { "200" }, "")
        })?;
    }
    ensure!(cluster.node("s1").http_get("/v1/kv/leader?raw")?.text() == "patroni");
    Ok(())
}

#[test]
fn t6_containers_do_what_the_operator_lets_them_do() -> Result<()> {
    let needs = [lab::ENGINE_NEEDS, &[Need::Program("curl")]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("containers do what the operator lets them do");
    let lab = Arc::new(Lab::new()?);
    let cluster = with_container(&lab)?;
    let node = cluster.node("s1");
    let ask = |request: &str, body: &str| from_container(&cluster, request, body);
    node.kv_put("password", "hunter2")?;

    phases.phase("by default they read, and the refusal names the setting");
    expect(&ask("GET /v1/kv/password?raw", "")?, "200", "hunter2")?;
    let service = r#"{"Name": "mine", "Port": 80}"#;
    for (request, body) in [
        ("PUT /v1/kv/password", "x"),
        ("PUT /v1/session/create", ""),
        ("PUT /v1/agent/service/register", service),
    ] {
        expect(&ask(request, body)?, "403", "`http: {containers: full}`")?;
    }
    phases.phase("a container on the host's network counts as the host");
    let request = "PUT /v1/kv/host HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx";
    let script = "(echo -n \"$0\"; sleep 1) | nc 127.0.0.1 8500";
    let run = format!("run --rm --net=host {IMAGE} sh -c");
    let run: Vec<_> = run.split(' ').chain([script, request]).collect();
    expect(&cluster.engine("s1").docker(&run)?, "200", "true")?;

    phases.phase("the label of a service lets only its tasks write, from their first request");
    labelled_service_writes(&cluster)?;
    expect(&ask("PUT /v1/kv/leader", "x")?, "403", "swarmer.api")?;

    phases.phase("another machine that routes packets to Docker's bridge gets nothing");
    let own = node.address().to_string();
    let route = ["route", "add", BRIDGE, "via", &own];
    process::run(lab.command("ip").args(route))?;
    let url = format!("http://{BRIDGE}:8500/v1/kv/password?raw");
    let answer = process::run(lab.command("curl").args(["-si", "-m", "10", &url]))?;
    expect(&answer, "403", "use the TLS port from other machines")?;

    phases.phase("off: only /healthz answers");
    configure(&cluster, "off")?;
    expect(
        &ask("GET /v1/kv/password?raw", "")?,
        "403",
        "`http: {containers: read}`",
    )?;
    expect(&ask("GET /healthz", "")?, "200", "ok")?;

    phases.phase("full: they register services, but not as the cluster's own");
    configure(&cluster, "full")?;
    expect(&ask("PUT /v1/agent/service/register", service)?, "200", "")?;
    for body in [
        r#"{"Name": "Registry", "Port": 80}"#,
        r#"{"Name": "x", "ID": "REGISTRY", "Port": 80}"#,
    ] {
        expect(
            &ask("PUT /v1/agent/service/register", body)?,
            "400",
            "agent itself",
        )?;
    }
    let printer = r#"{"Node": "printer", "Address": "6.6.6.6", "Service": {"Service": "consul"}}"#;
    expect(
        &ask("PUT /v1/catalog/register", printer)?,
        "403",
        "own agents",
    )?;

    checks_do_not_reach_what_their_owner_does_not(&phases, &cluster)
}

/// The metadata service is a stand-in on the machine's loopback.
fn checks_do_not_reach_what_their_owner_does_not(phases: &Phases, cluster: &Cluster) -> Result<()> {
    let node = cluster.node("s1");
    let metadata = cluster.folder().join("metadata");
    fs::create_dir(&metadata)?;
    fs::write(metadata.join("credentials"), "AKIA-the-machines-role")?;
    let address = ["addr", "add", "169.254.169.254/32", "dev", "lo"];
    process::run(node.command("ip").args(address))?;
    let mut service = node.command("busybox");
    service
        .args(["httpd", "-f", "-p", "169.254.169.254:80", "-h"])
        .arg(&metadata);
    let _service = Process::spawn("metadata", service, &cluster.folder().join("metadata.log"))?;

    let container = |path: &str, body: &str| from_container(cluster, &format!("PUT {path}"), body);
    let host = |path: &str, body: &str| from_host(node, path, body);
    let credentials = "http://169.254.169.254/credentials";
    phases.phase("neither a container's check nor the host's gets the machine's credentials");
    for found in [
        checked(cluster, credentials, container)?,
        checked(cluster, "http://169.254.169.254/", host)?,
    ] {
        ensure!(found.ends_with("is not allowed"), "{found}");
    }
    phases.phase("a container's check does not reach loopback, nor the agent");
    for url in [
        "http://localhost:8500/v1/kv/password?raw",
        "http://172.17.0.1:8500/v1/kv/password?raw",
    ] {
        let found = checked(cluster, url, container)?;
        ensure!(found.ends_with("is not allowed"), "{found}");
    }
    phases.phase("the host's does");
    let found = checked(cluster, "http://127.0.0.1:8500/healthz", host)?;
    ensure!(found.contains("200 OK"), "{found}");
    cluster.still_serves()
}

#[test]
fn t6_a_web_page_can_not_use_the_api_of_its_readers_node() -> Result<()> {
    let phases = Phases::of("a web page can't use the API of its reader's node");
    let cluster = Cluster::of(1).start()?;
    let node = cluster.node("s1");
    node.kv_put("password", "hunter2")?;
    phases.phase("the page's domain was made to resolve to the node");
    for (host, status) in [
        ("evil.node.dev", 403),
        ("s1.node.dev", 403),
        ("evil.example", 403),
        ("localhost", 200),
        ("s1", 200),
    ] {
        let mut connection = node.connect(SOON)?;
        let headers = [("Host", host)];
        let answer = connection.call_with("GET", "/v1/kv/password?raw", &headers, b"")?;
        ensure!(answer.status == status, "{host}: {}", answer.text());
    }
    Ok(())
}

#[test]
fn t6_a_program_on_a_server_changes_no_other_nodes_services() -> Result<()> {
    let phases = Phases::of("a program on a server changes no other node's services");
    let cluster = Cluster::of(1).workers(1).start()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    let web = r#"{"Name": "web", "Port": 80}"#;
    w1.http_put("/v1/agent/service/register", web)?.ok()?;
    phases.phase("w1 serves the web");
    let false_web = r#"{"Node": "w1", "Address": "6.6.6.6", "Service": {"Service": "web"}}"#;
    for (path, body) in [
        ("/v1/catalog/register", false_web),
        ("/v1/catalog/deregister", r#"{"Node": "w1"}"#),
    ] {
        let answer = s1.http_put(path, body)?;
        let refused = answer.status == 403 && answer.text().contains("runs its own agent");
        ensure!(refused, "{path}: {}", answer.text());
    }
    let found = s1.resolve("web.service.dev.test")?;
    ensure!(found == [w1.address()], "{found:?}");
    Ok(())
}
