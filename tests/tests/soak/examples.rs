//! The examples on a real cluster, with `swarmer docker`. Images that can't be pulled here are replaced by one
//! that does nothing.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, printed};
use harness::{Cluster, Node};

use crate::docker::proxy::entry;

/// For engines and a registry to start, and for images to be copied, on two busy cores.
const WITHIN: Duration = Duration::from_secs(120);
const REGISTRY: &str = "registry.service.dev.test:5000";
/// Replaces the images of Prometheus and others: it ignores its arguments and sleeps.
const PLACEHOLDER: &str = "FROM busybox:test\nENTRYPOINT [\"sh\", \"-c\", \"exec sleep 86400\"]\n";

/// The path of an example's file. The lab's machines see the host's files, but have another working folder.
fn example(file: &str) -> String {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    examples.join(file).display().to_string()
}

/// An operator on a node's machine.
struct Operator<'c> {
    cluster: &'c Cluster,
    machine: &'c Node,
}

impl Operator<'_> {
    fn swarmer(&self, words: &[&str]) -> Result<Command> {
        self.machine.swarmer(words)
    }

    fn docker(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.swarmer(&["docker", "test:dev"])?;
        command.args(words);
        // The base images are only on the engine.
        command.env("DOCKER_BUILDKIT", "0");
        Ok(command)
    }

    fn run(&self, words: &[&str]) -> Result<String> {
        process::run(&mut self.docker(words)?)
    }

    fn secret(&self, name: &str, text: &str) -> Result<()> {
        let mut command = self.docker(&["secret", "create", name, "-"])?;
        feed(&mut command, text)
    }

    /// Waits until each service of a stack has all of its tasks.
    fn wait_stack(&self, stack: &str, services: usize) -> Result<()> {
        let format = "{{.Name}} {{.Replicas}}";
        let list = ["stack", "services", stack, "--format", format];
        self.cluster.wait(&format!("{stack} runs"), WITHIN, || {
            let listed = self.run(&list)?;
            let whole = listed.lines().filter(|line| {
                let replicas = line.split(' ').nth(1).and_then(|part| part.split_once('/'));
                replicas.is_some_and(|(running, wanted)| running == wanted && wanted != "0")
            });
            let failures = || {
                self.run(&["stack", "ps", stack, "--no-trunc"])
                    .unwrap_or_default()
            };
            ensure!(whole.count() == services, "{listed}\n{}", failures());
            Ok(())
        })
    }

    /// Runs a line of shell in the container of a service on the manager's engine.
    fn inside(&self, service: &str, line: &str) -> Result<String> {
        let filter = format!("name={service}");
        let id = self.run(&["ps", "-q", "--filter", &filter])?;
        let id = id
            .lines()
            .next()
            .with_context(|| format!("no container of {service}"))?;
        self.run(&["exec", id, "sh", "-c", line])
    }
}

/// Runs a command with `text` as its input; it must succeed.
fn feed(command: &mut Command, text: &str) -> Result<()> {
    let output = process::with_input(command, text.as_bytes())?;
    ensure!(output.status.success(), "{command:?}: {}", printed(&output));
    Ok(())
}

fn the_web_app(operator: &Operator<'_>) -> Result<()> {
    let image = format!("{REGISTRY}/hello:1");
    operator.run(&[
        "build",
        "--build-arg",
        "BASE=busybox:test",
        "-t",
        &image,
        &example("web"),
    ])?;
    let push = || operator.run(&["push", &image]).map(drop);
    operator.cluster.wait("the image is pushed", WITHIN, push)?;
    let mut deploy =
        operator.docker(&["stack", "deploy", "-c", &example("web/stack.yml"), "web"])?;
    process::run(deploy.env("HELLO_IMAGE", &image))?;
    operator.wait_stack("web", 1)?;
    operator
        .cluster
        .wait("DNS names both tasks, which are healthy", WITHIN, || {
            let found = operator.machine.resolve("web.hello.service.dev.test")?;
            ensure!(found.len() == 2, "{found:?}");
            Ok(())
        })?;
    for node in operator.cluster.nodes() {
        let url = "http://127.0.0.1:8080/cgi-bin/hello";
        let output = process::run(node.command("curl").args(["-sS", url]))?;
        ensure!(
            output.starts_with("hello from "),
            "{} says {output:?}",
            node.name()
        );
    }
    Ok(())
}

/// From the operator's machine, by the name outside.
fn over_https(operator: &Operator<'_>) -> Result<()> {
    let nodes = operator.cluster.nodes().iter();
    let _entries = nodes.map(entry).collect::<Result<Vec<_>>>()?;
    let on = ["proxy", "on", "--ca", "cluster", "--cluster", "test:dev"];
    process::run(&mut operator.swarmer(&on)?)?;
    let at = operator.cluster.node("s1").address();
    let ask = format!(
        "curl -sS --cacert ~/.swarmer/test/dev/ca.pem --resolve hello.example.com:443:{at} \
         https://hello.example.com/cgi-bin/hello"
    );
    let page = operator
        .cluster
        .wait("the page is served over HTTPS", WITHIN, || {
            process::run(operator.machine.command("sh").args(["-c", &ask]))
        })?;
    eprintln!("    $ {ask}\n    {page}");
    ensure!(page.starts_with("hello from "), "{page}");
    process::run(&mut operator.swarmer(&["proxy", "off", "--cluster", "test:dev"])?).map(drop)
}

fn the_metrics(operator: &Operator<'_>, image: &str) -> Result<()> {
    let create = ["token", "create", "worker", "--cluster", "test:dev"];
    let token = process::run(&mut operator.swarmer(&create)?)?;
    operator.secret("swarmer_token", token.trim())?;
    operator.secret("grafana_password", "secret")?;
    let mut home = operator.machine.command("sh");
    let home = process::run(home.args(["-c", "cd && pwd"]))?;
    let ca = format!("{}/.swarmer/test/dev/ca.pem", home.trim());
    let mut deploy = operator.docker(&[
        "stack",
        "deploy",
        "-c",
        &example("metrics/stack.yml"),
        "metrics",
    ])?;
    for name in ["PROMETHEUS_IMAGE", "GRAFANA_IMAGE", "NODE_EXPORTER_IMAGE"] {
        deploy.env(name, image);
    }
    process::run(deploy.env("SWARMER_CA", &ca))?;
    operator.wait_stack("metrics", 3)?;
    let line = "cat /etc/prometheus/prometheus.yml /etc/prometheus/ca.pem";
    let config = operator.inside("metrics_prometheus", line)?;
    ensure!(
        config.contains("consul_sd_configs") && config.contains("BEGIN CERT"),
        "{config}"
    );

    // The request that Prometheus would send, to the address in its configuration.
    let ask = "wget -q -O - http://172.17.0.1:8500/v1/catalog/services";
    let services = operator.inside("metrics_prometheus", ask)?;
    ensure!(services.contains("\"consul\""), "{services}");
    let secret = operator.inside("metrics_prometheus", "cat /run/secrets/swarmer_token")?;
    let address = operator.cluster.node("s1").address();
    let mut curl = operator.machine.command("curl");
    curl.args(["-sS", "--cacert", &ca, "-H"]);
    curl.arg(format!("Authorization: Bearer {}", secret.trim()));
    let page = process::run(curl.arg(format!("https://{address}:8501/metrics")))?;
    ensure!(page.contains("swarmer_leader_known 1"), "{page}");
    operator.run(&["stack", "rm", "metrics"]).map(drop)
}

fn the_logs(operator: &Operator<'_>, image: &str) -> Result<()> {
    let mut deploy =
        operator.docker(&["stack", "deploy", "-c", &example("logs/stack.yml"), "logs"])?;
    for name in ["VECTOR_IMAGE", "LOKI_IMAGE", "GRAFANA_IMAGE"] {
        deploy.env(name, image);
    }
    process::run(&mut deploy)?;
    operator.wait_stack("logs", 3)?;
    let node = operator.inside("logs_vector", "echo $NODE; ls /var/run/docker.sock")?;
    ensure!(node == "s1\n/var/run/docker.sock\n", "{node:?}");
    let config = operator.inside("logs_loki", "cat /etc/loki/loki.yaml")?;
    ensure!(config.contains("schema_config"), "{config}");
    operator.run(&["stack", "rm", "logs"]).map(drop)
}

#[test]
#[ignore = "make release-check"]
fn the_examples_run_on_a_cluster() -> Result<()> {
    let more = [Need::Program("curl")];
    let needs = [lab::ENGINE_NEEDS, &more].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("the examples run on a cluster, from an operator's machine");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1)
        .workers(1)
        .in_lab(&lab)
        .docker()
        .registry()
        .start()?;
    let machine = cluster.node("w1");
    let operator = Operator {
        cluster: &cluster,
        machine,
    };
    let server = cluster.node("s1").address().to_string();
    let mut login = operator.swarmer(&["login", &server])?;
    process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    cluster.engine("s1").import_busybox("busybox:test")?;
    cluster.wait("both engines are in the Swarm", WITHIN, || {
        let listed = operator.run(&["node", "ls", "-q"])?;
        ensure!(listed.lines().count() == 2, "{listed}");
        Ok(())
    })?;

    phases.phase("the web app is built, pushed, and runs on both nodes");
    the_web_app(&operator)?;
    over_https(&operator)?;

    phases.phase("Prometheus and Grafana get their configuration, secrets and addresses");
    let image = format!("{REGISTRY}/placeholder:1");
    let mut build = operator.docker(&["build", "-t", &image, "-"])?;
    feed(&mut build, PLACEHOLDER)?;
    operator.run(&["push", &image])?;
    the_metrics(&operator, &image)?;

    phases.phase("the same for Vector, Loki and Grafana");
    the_logs(&operator, &image)
}
