//! The ARM64 program of `make dist` runs under qemu-user, in one cluster with x86-64 servers.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use harness::cluster::SERVES_WITHIN;
use harness::images::{Acknowledged, Client};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::{Cluster, Node, binary};
use serde_json::{Value, json};

const QEMU: &str = "qemu-aarch64-static";
const LIBRARIES: &str = "/usr/aarch64-linux-gnu";
const PROGRAM: &str = concat!("dist/swarmer_", env!("CARGO_PKG_VERSION"), "_linux_arm64");
const NEEDS: &[Need] = &[
    Need::Program(QEMU),
    Need::Program("python3"),
    Need::File(LIBRARIES),
    Need::Target(PROGRAM),
];

/// Writes a script that runs the ARM64 program.
fn emulated(directory: &Path) -> Result<PathBuf> {
    let program = binary::target_directory()?.join(PROGRAM);
    let script = directory.join("swarmer-arm64");
    let line = format!("exec {QEMU} -L {LIBRARIES} '{}' \"$@\"", program.display());
    fs::write(&script, format!("#!/bin/sh\n{line}\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

fn has_cpu(node: &Node, expected: &str) -> Result<()> {
    let host: Value = node.http_get("/v1/agent/host")?.json()?;
    let cpu = &host["Host"]["kernelArch"];
    ensure!(cpu == expected, "{} is built for {cpu}", node.name());
    Ok(())
}

/// Writes a key, a service and images through `node`, all with this name.
fn write(
    cluster: &Cluster,
    client: &Client,
    node: &Node,
    name: &str,
    images: &Acknowledged,
) -> Result<()> {
    let service = json!({"Name": name, "Port": 80}).to_string();
    cluster.wait("a key and a service are stored", SERVES_WITHIN, || {
        node.kv_put(name, node.name())?;
        let answer = node.http_put("/v1/agent/service/register", &service)?;
        answer.ok().map(drop)
    })?;
    let wanted = images.count() + 3;
    let _pusher = client.push(name, [node], images)?;
    cluster.wait("three images are pushed", SERVES_WITHIN, || {
        ensure!(images.count() >= wanted, "{} images", images.count());
        Ok(())
    })
}

/// Checks that `node` serves the key and the service that [`write`] has stored through `writer`.
fn serves(node: &Node, name: &str, writer: &Node) -> Result<()> {
    let value = node.kv_get(name)?;
    let expected = writer.name().as_bytes();
    ensure!(value.as_deref() == Some(expected), "{name} is {value:?}");
    let found = node.resolve(&format!("{name}.service.dev.test"))?;
    ensure!(found == [writer.address()], "{name} resolves to {found:?}");
    Ok(())
}

#[test]
#[ignore = "needs the programs of make dist: make soak"]
fn an_arm64_server_joins_x86_64_servers_and_leads_them() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("x86-64 servers store a key, a service and images");
    let cluster = Cluster::of(3).registry().start()?;
    let x86 = cluster.node("s1");
    let arm = cluster.node("s3");
    has_cpu(x86, "x86_64")?;
    let client = Client::of(&cluster)?;
    let images = Acknowledged::default();
    write(&cluster, &client, x86, "before", &images)?;

    phases.phase("a blank ARM64 server replaces one of them");
    arm.wipe()?;
    fs::remove_dir_all(arm.folder().join("registry"))?;
    arm.run_with(Some(&emulated(cluster.folder())?));
    arm.start()?;
    cluster.wait("the ARM64 server has the state", SERVES_WITHIN, || {
        has_cpu(arm, "aarch64")?;
        serves(arm, "before", x86)?;
        let peers: Vec<String> = x86.http_get("/v1/status/peers")?.json()?;
        let members = arm.members()?;
        ensure!(
            peers.len() == 3 && members.len() == 3,
            "the voters are {peers:?}, and the members {members:?}"
        );
        Ok(())
    })?;

    phases.phase("the ARM64 server becomes the leader");
    cluster.make_leader(arm.name())?;
    cluster.wait_serving()?;

    phases.phase("it takes writes, and every server serves what both CPUs have stored");
    write(&cluster, &client, arm, "after", &images)?;
    for node in cluster.nodes() {
        let fact = format!("{} serves the keys, names and images", node.name());
        cluster.wait(&fact, SERVES_WITHIN, || {
            serves(node, "after", arm)?;
            serves(node, "before", x86)?;
            client.check(&images, [node])
        })?;
    }
    let leader = cluster.leader()?.name();
    ensure!(leader == arm.name(), "{leader} has taken the lead");
    cluster.still_serves()
}
