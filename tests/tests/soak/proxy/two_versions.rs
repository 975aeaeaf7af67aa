//! Agents and proxies of the previous release and of this version, in every combination that an upgrade passes through.

use std::path::Path;

use anyhow::{Result, ensure};
use harness::{binary, needs, phases::Phases};

use crate::docker::proxy::{Web, briefly, needed, start_proxy};

const NODES: [&str; 2] = ["s1", "w1"];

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
        // The authentication service has no replica, so nobody may pass.
        for node in NODES {
            let served = self.curl(node, "https://private.example.com/", &[]);
            ensure!(served.is_err(), "{node} has skipped the authentication");
        }
        Ok(())
    }
}

#[test]
#[ignore = "make release-check"]
fn proxies_of_the_previous_release_and_todays_serve_together() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases = Phases::of("proxies of two versions serve the same services");
    let old = binary::previous_release()?;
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
        ("the server has the old version", [[old, old], [new, new]]),
        (
            "each agent has another version than its proxy",
            [[new, old], [old, new]],
        ),
        (
            "both proxies have the old version",
            [[new, old], [new, old]],
        ),
        ("the worker has the old version", [[new, new], [old, old]]),
    ] {
        phases.phase(phase);
        web.run_versions(programs)?;
        web.serves_across_nodes()?;
    }
    Ok(())
}
