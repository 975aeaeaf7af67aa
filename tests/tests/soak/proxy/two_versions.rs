//! Agents and proxies of version 0.2.0 and of this version, in every combination that an upgrade passes through.

use std::path::Path;

use anyhow::{Result, ensure};
use harness::{binary, needs, phases::Phases, process};

use crate::docker::proxy::{Web, briefly, needed, start_proxy};

const NODES: [&str; 2] = ["s1", "w1"];
const STICKY: &str = "
services:
  web:
    image: app:test
    deploy:
      labels: {swarmer.host: shop.example.com, swarmer.sticky: 'true'}
";

impl Web {
    /// Restarts the agent and the proxy of each node with these programs.
    fn run_versions(&mut self, programs: [[&Path; 2]; 2]) -> Result<()> {
        self.proxies.clear();
        for (name, [agent, proxy]) in NODES.into_iter().zip(programs) {
            let node = self.cluster.node(name);
            node.terminate()?;
            node.run_with(Some(agent));
            node.start()?;
            self.proxies.push(start_proxy(node, proxy)?);
        }
        self.cluster.wait_serving().map(drop)
    }

    fn serves_across_nodes(&self) -> Result<()> {
        for owner in NODES {
            let host = format!("{owner}.example.com");
            for node in NODES {
                self.wait(&format!("{node} serves {host}"), || {
                    briefly();
                    self.curl(node, &format!("https://{host}/"), &[])
                })?;
            }
            let pause = || {
                (0..10).for_each(|_| briefly());
                Ok(())
            };
            let found = self.load(50, &host, &NODES, pause)?;
            let problems = ["Failed", "Twice", "Lost"];
            ensure!(problems.iter().all(|key| found[key] == 0), "{found}");
        }
        // The authentication service refuses everybody, and an old proxy cannot ask it.
        for node in NODES {
            let served = self.curl(node, "https://private.example.com/", &[]);
            ensure!(served.is_err(), "{node} has skipped the authentication");
        }
        Ok(())
    }
}

#[test]
#[ignore = "needs target/swarmer-0.2.0: make soak"]
fn proxies_of_version_0_2_0_and_todays_serve_together() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases = Phases::of("proxies of two versions serve the same services");
    let old = binary::swarmer_0_2_0()?;
    let new = binary::swarmer()?;
    let old = old.as_path();
    let new = new.as_path();
    let mut web = Web::start(1, 1)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster", "--nodes", "w1"])?;
    for (name, role) in NODES.into_iter().zip(["manager", "worker"]) {
        let options =
            format!("--constraint node.role=={role} --label swarmer.host={name}.example.com");
        web.create(&format!("on-{name}"), &options)?;
    }
    web.create("auth", "--replicas 0")?;
    web.create(
        "private",
        "--label swarmer.host=private.example.com --label swarmer.forward-auth=auth:8080/",
    )?;
    for (phase, programs) in [
        ("the server has version 0.2.0", [[old, old], [new, new]]),
        (
            "each agent has another version than its proxy",
            [[new, old], [old, new]],
        ),
        ("both proxies have version 0.2.0", [[new, old], [new, old]]),
        ("the worker has version 0.2.0", [[new, new], [old, old]]),
    ] {
        phases.phase(phase);
        web.run_versions(programs)?;
        web.serves_across_nodes()?;
    }
    phases.phase("a deploy refuses a new label");
    let file = web.cluster.folder().join("shop.yml");
    std::fs::write(&file, STICKY)?;
    let mut deploy = web
        .cluster
        .node("s1")
        .swarmer_as_root(&["deploy", "--dry-run"])?;
    let output = process::output(deploy.arg(file))?;
    let printed = process::printed(&output);
    ensure!(
        !output.status.success() && printed.contains("swarmer.sticky") && printed.contains("w1"),
        "{printed}"
    );
    Ok(())
}
