//! How long an off-site backup of many small volumes takes, beside one restic command for all of them.

use std::time::Instant;

use anyhow::Result;
use harness::process;
use serde_json::{Value, json};

use super::setup::Setup;
use super::stacks::IMAGE;
use crate::Bench;
use crate::cluster::Product;
use crate::figures::Better;

const SECTION: &str = "Backups: `swarmer backup now` of small volumes";
const DIRECTORIES: &str = "/var/lib/docker/volumes/many_*/_data";
/// The agent refuses a repository on the root file system, so both are in memory.
const OFFSITE: &str = "/run/swarmer/offsite";
const RESTIC: &str = "RESTIC_PASSWORD=bench restic -q -r /run/plain";
/// Each line with its target, as a multiple of restic's time.
const LINES: [(&str, f64); 2] = [("changed", 15.0), ("unchanged", 5.0)];

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for build in bench.installed(&[Product::Swarmer, Product::Before]) {
        let setup = Setup::start(&bench.programs[&build])?;
        let node = setup.leader()?;
        let shell = |script: &str| process::run(node.command("sh").args(["-ec", script]));
        shell(&format!("{RESTIC} init"))?;
        setup.run(&["backup", "to", OFFSITE])?;
        for count in bench.chosen(&[30, 100]) {
            setup.deploy("many", &stack(node.name(), count))?;
            setup.run(&["backup", "now"])?;
            for _ in 0..bench.rounds {
                shell(&format!(
                    "for data in {DIRECTORIES}; do head -c 100000 /dev/urandom >$data/file; done"
                ))?;
                let plain = seconds(|| shell(&format!("{RESTIC} backup {DIRECTORIES}")))?;
                for (state, target) in LINES {
                    let name = format!("{count} {state} volumes");
                    let line = bench.figures.line(SECTION, &name, "s", Better::Less, None);
                    line.wanted_of = (count == 30).then_some((Product::Restic, target));
                    line.add(build, seconds(|| setup.run(&["backup", "now"]))?);
                    line.add(Product::Restic, plain);
                }
            }
        }
    }
    Ok(())
}

fn seconds(work: impl FnOnce() -> Result<String>) -> Result<f64> {
    let begun = Instant::now();
    work()?;
    Ok(begun.elapsed().as_secs_f64())
}

/// Services on one node, with two pinned volumes each.
fn stack(node: &str, volumes: usize) -> Value {
    let mut file = json!({ "services": {}, "volumes": {} });
    for number in 0..volumes / 2 {
        let names = ["data", "files"].map(|kind| format!("{kind}{number}"));
        let mut constraints = vec![format!("node.hostname == {node}")];
        for name in &names {
            constraints.push(format!("node.labels.volume.many_{name} == here"));
            file["volumes"][name] = json!({});
        }
        file["services"][format!("app{number}")] = json!({
            "image": IMAGE,
            "command": ["sleep", "86400"],
            "stop_signal": "SIGKILL",
            "volumes": names.map(|name| format!("{name}:/{name}")),
            "deploy": { "placement": { "constraints": constraints } },
        });
    }
    file
}
