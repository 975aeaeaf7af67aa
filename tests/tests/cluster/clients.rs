//! Existing Consul clients work unchanged: py-consul.

use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::phases::Phases;
use harness::{Cluster, binary, needs, process};

/// Prints a line at each step, so that the last one names the failure.
const PROGRAM: &str = include_str!("clients/py_consul.py");

/// `tests/setup.sh` installs it.
fn python() -> Result<PathBuf> {
    Ok(binary::target_directory()?.join("py-consul/bin/python"))
}

#[test]
fn py_consul_does_kv_locks_and_catalog_reads() -> Result<()> {
    let python = python()?;
    let path = python.to_str().context("an odd path")?;
    let need = needs::Need::File(Box::leak(path.to_owned().into_boxed_str()));
    if !needs::met(&[need]) {
        return Ok(());
    }
    let phases = Phases::of("py-consul does KV, locks and catalog reads");
    let cluster = Cluster::of(3).workers(1).start()?;
    // A worker forwards to the servers.
    for name in ["s1", "w1"] {
        phases.phase(&format!("py-consul talks to {name}"));
        let node = cluster.node(name);
        let address = node.http_address();
        let mut command = node.command(path);
        command.args([
            "-c",
            PROGRAM,
            &address.ip().to_string(),
            &address.port().to_string(),
            name,
        ]);
        eprintln!("{}", process::run(&mut command)?);
    }
    Ok(())
}
