//! How long a visitor at a living server waits when another server loses power.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::{Node, process, swarm, wait};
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
/// Long enough for an outage at the end of the failover to count.
const WINDOW: Duration = Duration::from_secs(45);

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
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
                let waits = power_cut(&Setup::start(&bench.programs[&product])?, of_leader)?;
                for ((_, name, _), wait) in STACKS.iter().zip(waits) {
                    bench
                        .figures
                        .line(section, name, "s", Better::Less, None)
                        .add(product, wait.as_secs_f64());
                }
            }
        }
    }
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

fn power_cut(setup: &Setup, of_leader: bool) -> Result<Vec<Duration>> {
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
    wait::briefly(Duration::from_secs(10));
    let cut = Instant::now();
    setup.cluster.power_off(victim.name())?;
    thread::scope(|scope| {
        let visitors = STACKS.map(|(.., url)| scope.spawn(move || longest_wait(visited, url, cut)));
        visitors
            .into_iter()
            .map(|visitor| visitor.join().map_err(|_| anyhow!("a visitor panicked"))?)
            .collect()
    })
}

fn longest_wait(node: &Node, url: &str, cut: Instant) -> Result<Duration> {
    let mut answered = cut;
    let mut longest = Duration::ZERO;
    let server = format!("::{}:", node.address());
    while answered - cut < WINDOW {
        ensure!(
            answered.elapsed() < Duration::from_mins(3),
            "{url} has not come back"
        );
        if process::run(node.command("curl").args([
            "-fskm40",
            "--noproxy",
            "*",
            "--connect-to",
            &server,
            url,
        ]))
        .is_ok()
        {
            longest = longest.max(answered.elapsed());
            answered = Instant::now();
        }
        wait::briefly(Duration::from_millis(200));
    }
    Ok(longest)
}
