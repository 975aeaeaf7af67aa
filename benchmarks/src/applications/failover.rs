//! How long a visitor waits when a server loses power: at another server, and at the floating IP address.

use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::process::Process;
use harness::{Node, floating_ip, process, swarm, wait};
use serde_json::{Value, json};

use super::setup::Setup;
use super::stacks::IMAGE;
use crate::Bench;
use crate::cluster::Product;
use crate::figures::Better;

/// Each stack's name, its line in the table, and where the visitor finds it.
const STACKS: [(&str, &str, &str); 3] = [
    ("one", "one replica", "https://one.example.com"),
    ("two", "two replicas", "https://two.example.com"),
    (
        "plain",
        "one replica, replaced by Swarm alone",
        "http://plain.example.com:8080",
    ),
];
/// The lines of the visitors at the floating IP address, which the dying server holds, and their URLs.
const FLOATING: [(&str, &str); 2] = [
    (
        "floating IP address: the proxy's health URL",
        "http://health.example.com/.well-known/swarmer/health",
    ),
    (
        "floating IP address: two replicas",
        "https://two.example.com",
    ),
];
const MAX_FLOATING_SECONDS: f64 = 4.0;
const MAX_SECONDS_WITH_REPLICA: f64 = 2.5;
/// Long enough for an outage at the end of the failover to count.
const WINDOW: Duration = Duration::from_secs(45);

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    let mut worst = Duration::ZERO;
    for _ in 0..bench.rounds {
        for (section, of_leader) in [
            (
                "Failover: the longest wait after a follower's power cut",
                false,
            ),
            (
                "Failover: the longest wait after the leader's power cut",
                true,
            ),
        ] {
            for product in bench.installed(&[Product::Swarmer, Product::Before]) {
                let program = &bench.programs[&product];
                // An older build may lack the floating IP address.
                let floating = (product == Product::Swarmer).then_some(program.as_path());
                for (name, wait) in power_cut(&Setup::start(program)?, of_leader, floating)? {
                    if product == Product::Swarmer && [STACKS[1].1, FLOATING[1].0].contains(&name) {
                        worst = worst.max(wait);
                    }
                    let target = (name == FLOATING[0].0).then_some(MAX_FLOATING_SECONDS);
                    bench
                        .figures
                        .line(section, name, "s", Better::Less, target)
                        .add(product, wait.as_secs_f64());
                }
            }
        }
    }
    let section = "Failover: the worst of all power cuts";
    let line = bench.figures.line(
        section,
        "two replicas",
        "s",
        Better::Less,
        Some(MAX_SECONDS_WITH_REPLICA),
    );
    line.add(Product::Swarmer, worst.as_secs_f64());
    Ok(())
}

fn stack(name: &str, visited: &str) -> Value {
    let mut web = json!({
        "image": IMAGE,
        "command": ["sh", "-c", "echo page >index.html; exec httpd -f -p 8080"],
        "stop_signal": "SIGKILL",
        "deploy": {
            "labels": { "swarmer.host": format!("{name}.example.com"), "swarmer.port": "8080" },
            "placement": { "constraints": ["node.labels.web == yes"] },
        },
    });
    if name == "two" {
        // The proxy would prefer a replica on the visitor's own server.
        web["deploy"]["placement"]["constraints"] = json!([format!("node.hostname != {visited}")]);
        web["deploy"]["replicas"] = json!(2);
    } else if name == "plain" {
        web["deploy"]["labels"] = json!({ "swarmer.failover": "off" });
        web["ports"] = json!([{ "target": 8080, "published": 8080, "mode": "host" }]);
    }
    json!({ "services": { "web": web } })
}

/// Starts the floating IP service on all servers, so that `holder` gets the address.
fn float(setup: &Setup, holder: &Node, program: &Path) -> Result<Vec<Process>> {
    let program = std::path::absolute(program)?;
    let start =
        |node| floating_ip::configure(node).and_then(|()| floating_ip::start(node, &program));
    let mut services = vec![start(holder)?];
    wait::until("the address has a holder", WINDOW, || {
        ensure!(floating_ip::is_held_by(holder)?);
        Ok(())
    })?;
    for node in setup.cluster.nodes() {
        if node.name() != holder.name() {
            services.push(start(node)?);
        }
    }
    Ok(services)
}

/// Returns each visitor's line in the table and longest wait. `floating` is the program of the floating IP service.
fn power_cut(
    setup: &Setup,
    of_leader: bool,
    floating: Option<&Path>,
) -> Result<Vec<(&'static str, Duration)>> {
    let leader = swarm::leader(setup.leader()?)?;
    let nodes = setup.cluster.nodes();
    let victim = nodes
        .iter()
        .find(|node| (node.name() == leader) == of_leader)
        .context("no server to cut")?;
    let visited = nodes
        .iter()
        .find(|node| node.name() != victim.name())
        .context("no other server")?;
    let allow = |node: &Node| {
        process::run(node.command("docker").args([
            "node",
            "update",
            "--label-add",
            "web=yes",
            node.name(),
        ]))
    };
    allow(victim)?;
    for (name, ..) in STACKS {
        setup.deploy(name, &stack(name, visited.name()))?;
    }
    allow(visited)?;
    let _services = floating
        .map(|program| float(setup, victim, program))
        .transpose()?;
    let mut visitors = Vec::new();
    for (_, name, url) in STACKS {
        visitors.push((
            name,
            request(visited.command("curl"), visited.address(), url),
        ));
    }
    for (name, url) in FLOATING.into_iter().filter(|_| floating.is_some()) {
        let curl = setup.cluster.net().command("curl");
        let mut request = request(curl, floating_ip::ADDRESS.into(), url);
        // As with a router, the visitor's ARP cache has the old holder.
        process::run(&mut request)?;
        visitors.push((name, request));
    }
    wait::briefly(Duration::from_secs(10));
    let cut = Instant::now();
    setup.cluster.power_off(victim.name())?;
    thread::scope(|scope| {
        let visitors = visitors
            .into_iter()
            .map(|(name, request)| scope.spawn(move || Ok((name, longest_wait(request, cut)?))));
        let visitors: Vec<_> = visitors.collect();
        visitors
            .into_iter()
            .map(|visitor| visitor.join().map_err(|_| anyhow!("a visitor panicked"))?)
            .collect()
    })
}

fn request(mut curl: Command, server: IpAddr, url: &str) -> Command {
    curl.args(["-fskm40", "--noproxy", "*", "--connect-to"]);
    curl.arg(format!("::{server}:")).arg(url);
    curl
}

fn longest_wait(mut request: Command, cut: Instant) -> Result<Duration> {
    let mut answered = cut;
    let mut longest = Duration::ZERO;
    while answered - cut < WINDOW {
        ensure!(
            answered.elapsed() < Duration::from_mins(3),
            "{request:?} has not come back"
        );
        if process::run(&mut request).is_ok() {
            longest = longest.max(answered.elapsed());
            answered = Instant::now();
        }
        wait::briefly(Duration::from_millis(200));
    }
    Ok(longest)
}
