//! Asks the nodes which volumes are on their disks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use rustls::ClientConfig;
use serde_json::Value;
use swarmer_cluster::peers::inventory;
use swarmer_cluster::store::Store;
use swarmer_core::model::{MemberStatus, NodeId, Role};
use swarmer_core::state::State;
use swarmer_plan::membership::returning::is_overdue;
use swarmer_plan::swarm::{NODES, Nodes};
use swarmer_plan::volumes::{Holdings, Node, VOLUMES};
use swarmer_runtime::http_client::escape_path;

use super::commands::VolumeCommand;
use super::error::{Result, refused};
use super::link::Link;
use crate::docker::{Filter, LocalEngine, in_sequence};

const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn is_reachable(state: &State, node: NodeId) -> bool {
    let status = state.member(node).map(|member| member.status);
    matches!(status, Some(MemberStatus::Alive | MemberStatus::Leaving))
}

/// Returns `None` if the node does not answer in time.
pub(super) async fn look(
    store: &Arc<Store>,
    tls: &Arc<ClientConfig>,
    node: NodeId,
) -> Option<Holdings> {
    let look = async {
        Link::open(store, tls, node)
            .await?
            .ask(VolumeCommand::Look)
            .await
    };
    tokio::time::timeout(TIMEOUT, look).await.ok()?.ok()
}

/// The members whose engines are in the Swarm. `listed`: the Swarm's nodes, as Docker lists them.
pub(super) fn nodes(
    state: &State,
    members: &Nodes,
    listed: &[Value],
    holdings: impl Fn(NodeId) -> Option<Holdings>,
) -> Vec<Node> {
    let nodes = members.nodes.iter().filter_map(|(id, entry)| {
        Some(Node {
            id: *id,
            name: entry.name.clone(),
            server: state
                .member(*id)
                .filter(|one| !is_overdue(state, one))?
                .role
                == Role::Server,
            swarm: listed
                .iter()
                .find(|node| node["ID"] == entry.swarm)?
                .clone(),
            holdings: holdings(*id),
            images: BTreeSet::new(),
        })
    });
    nodes.collect()
}

/// Records which of these images each node has.
pub(super) async fn find_images(store: &Store, nodes: &mut [Node], images: &[String]) {
    if images.is_empty() {
        return;
    }
    let mut inventories = Box::pin(inventory::collect(store, images)).await;
    for node in nodes {
        let answers = inventories
            .remove(&node.id)
            .into_iter()
            .flat_map(|one| one.images);
        let present = answers.filter_map(|(image, found)| found.map(|_| image));
        node.images = present.collect();
    }
}

pub(super) fn member_tls(store: &Store) -> Result<&Arc<ClientConfig>> {
    store
        .member_tls()
        .ok_or_else(|| refused("only a server can work on volumes"))
}

/// All nodes with their present holdings.
pub(super) async fn all(store: &Arc<Store>, engine: &LocalEngine) -> Result<Vec<Node>> {
    let (listed, tls) = (engine.list_nodes(Filter::ALL).await?, member_tls(store)?);
    let state = store.state();
    let (members, _) = NODES.read_or_default(&state)?;
    let mut nodes = nodes(&state, &members, &listed, |_| None);
    let mut looks = Vec::new();
    for node in nodes
        .iter_mut()
        .filter(|node| is_reachable(&state, node.id))
    {
        looks.push(async move { node.holdings = look(store, tls, node.id).await });
    }
    join_all(looks).await;
    Ok(nodes)
}

/// Runs before a node that was unreachable takes tasks again, so that none starts on a rolled-back volume (V6).
pub(crate) async fn unlabel_rolled_back(
    store: &Arc<Store>,
    engine: &LocalEngine,
    swarm_id: &str,
) -> Result {
    let (state, tls) = (store.state(), member_tls(store)?);
    let (members, mut volumes) = (
        NODES.read_or_default(&state)?.0,
        VOLUMES.read_or_default(&state)?.0.volumes,
    );
    let Some((&node, _)) = members.nodes.iter().find(|(_, one)| one.swarm == swarm_id) else {
        return Ok(());
    };
    volumes.retain(|_, one| one.is_on(node) && one.expected_counter().is_some());
    if volumes.is_empty() {
        return Ok(());
    }
    // After a quick reboot, the Swarm still lists the node as ready while its engine is starting.
    let found = look(store, tls, node).await;
    let found = found
        .ok_or_else(|| refused("the node does not list its volumes"))?
        .volumes;
    volumes.retain(|name, one| {
        found
            .get(name)
            .is_some_and(|holding| one.seems_rolled_back(holding))
    });
    let labels: Vec<_> = volumes.into_keys().map(|name| (name, false)).collect();
    let path = format!("/nodes/{}", escape_path(swarm_id));
    Ok(in_sequence(|| async {
        engine
            .label_volumes(&engine.get("node inspect", &path).await?, &labels)
            .await
    })
    .await?)
}
