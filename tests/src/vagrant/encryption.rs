//! Tests ESP and encrypted overlay networks. They need virtual machines, because the lab's kernel may lack ESP.

use std::thread;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};

use super::Project;

const SCRIPT: &str = include_str!("encryption.sh");
/// The test downloads busybox, which is larger than this.
const DOWNLOAD_BYTES: u64 = 500_000;

/// `machines` are the names and addresses of the three nodes. `image` is busybox in the cluster's registry.
pub fn check_encryption(project: &Project, machines: [(&str, &str); 3], image: &str) -> Result<()> {
    let addresses = machines.map(|(_, address)| address);
    let [(server, at_server), (client, at_client), (_, at_third)] = machines;
    let run = |address, arguments: &str| step(project, address, arguments);

    let heard = probe(project, addresses)?;
    ensure!(heard == [2, 2, 2], "the hosts have heard {heard:?} others");
    run(at_third, "block")?;
    let heard = probe(project, addresses)?;
    run(at_third, "reset")?;
    ensure!(heard[2] == 0, "ESP is blocked, but they heard {heard:?}");

    run(at_server, &format!("deploy {image} {server} {client}"))?;
    run(at_client, "count")?;
    let number = |arguments| anyhow::Ok(run(at_client, arguments)?.trim().parse::<u64>()?);
    let size = number("download")?;
    let encrypted = number("bytes encrypted")?;
    let plain = number("bytes plain")?;
    eprintln!("    A download of {size} bytes: {encrypted} bytes of ESP, {plain} of plain VXLAN");
    ensure!(size > DOWNLOAD_BYTES && encrypted > size && plain < size / 100);
    run(at_client, "reset")?;
    run(at_server, "remove").map(drop)
}

fn step(project: &Project, address: &str, arguments: &str) -> Result<String> {
    project.run(address, &format!("set -- {arguments}\n{SCRIPT}"))
}

/// Runs the probe on all machines at once, and returns how many others each has heard.
fn probe(project: &Project, addresses: [&str; 3]) -> Result<Vec<usize>> {
    let heard = |address| {
        let arguments = format!("probe {address} '{}'", json!(addresses));
        let report: Value = serde_json::from_str(&step(project, address, &arguments)?)?;
        ensure!(report["failure"].is_null(), "{report}");
        Ok(report["heard"].as_array().map_or(0, Vec::len))
    };
    thread::scope(|scope| {
        let probes = addresses.map(|address| scope.spawn(move || heard(address)));
        let probes = probes.into_iter();
        probes
            .map(|probe| probe.join().map_err(|_| anyhow!("panicked"))?)
            .collect()
    })
}
