//! A node brings a volume with data when it joins.

use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::lab::Lab;

use super::{SETTLES_WITHIN, docker, home, is_possible, sh, swarmer, until};

#[test]
fn v1_the_data_on_a_node_that_has_just_joined_is_found() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    let fill = "docker volume create data; echo first > /var/lib/docker/volumes/data/_data/rows";
    until(&cluster, "w1 has the data", || sh(&cluster, "w1", fill))?;
    let create = "service create -d --name db --replicas 0 --no-resolve-image --mount src=data,dst=/data busybox:test";
    until(&cluster, "the service exists", || docker(&cluster, create))?;
    // The leader records a new node within two seconds, so the test asks for the pin as soon as the node has joined.
    cluster.wait("both engines are in the Swarm", SETTLES_WITHIN, || {
        let nodes = docker(&cluster, "node ls --format {{.Status}}")?;
        ensure!(nodes.matches("Ready").count() == 2, "{nodes}");
        Ok(())
    })?;
    swarmer(&cluster, "volume pin data")?;
    let owner = home(&cluster, "data")?;
    ensure!(owner == "w1", "the volume was pinned to {owner}");
    Ok(())
}
