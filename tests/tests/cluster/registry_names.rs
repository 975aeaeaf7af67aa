//! Repositories whose names look like parts of the registry's own paths.

use anyhow::Result;
use harness::images::{self, Client, registry};
use harness::{Cluster, Role, cluster, needs, process};

const PROGRAM: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/cluster/registry_names.py"
);
const HARNESS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");

#[test]
fn every_repository_keeps_its_own_name() -> Result<()> {
    if !needs::met(images::NEEDS) {
        return Ok(());
    }
    for through in ["s1", "w1"] {
        let cluster = Cluster::of(1).workers(1).registry().start()?;
        Client::of(&cluster)?;
        let mut client = process::child_command("python3");
        client.args(["-B", PROGRAM, HARNESS]);
        client.arg(cluster.folder().join("ca.pem"));
        client.arg(cluster::derive_token(cluster.token(), Role::Worker)?);
        process::run(client.arg(registry(cluster.node(through))))?;
    }
    Ok(())
}
