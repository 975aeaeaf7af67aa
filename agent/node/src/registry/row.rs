//! The server's registry as a service in the catalog: DNS names it, and the others copy to it.

use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::{Store, StoreError};
use swarmer_core::model::{MemberStatus, Op, REGISTRY_SERVICE, Registration, ServiceRow};
use swarmer_core::state::State;

/// Registers this node's registry, if the catalog has no such row or another one. Returns whether it is
/// there; the others must know first that this node is alive.
pub(super) async fn keep(store: &Store, node: &LocalNode) -> Result<bool, StoreError> {
    let state = store.state();
    if is_present(&state, node) {
        return Ok(true);
    }
    let member = state.member(node.id);
    let is_alive = member.is_some_and(|member| member.status == MemberStatus::Alive);
    if is_alive {
        store.write(register(node)).await?;
        tracing::info!("registered this server's registry in the service catalog");
    }
    Ok(is_alive)
}

/// The agent ends.
pub(super) async fn remove(store: &Store, node: &LocalNode) -> Result<(), StoreError> {
    let op = Op::Deregister {
        node: node.name.to_string(),
        service: Some(REGISTRY_SERVICE.to_owned()),
        check: None,
    };
    store.write(op).await.map(drop)
}

pub(super) fn is_present(state: &State, node: &LocalNode) -> bool {
    let row = state
        .catalog()
        .service(node.name.as_str(), REGISTRY_SERVICE);
    row.is_some_and(|row| {
        (row.address.as_str(), row.port) == (&*node.address.to_string(), node.ports.registry)
    })
}

fn register(own: &LocalNode) -> Op {
    let service = ServiceRow {
        address: own.address.to_string(),
        ..ServiceRow::new(own.name.as_str(), REGISTRY_SERVICE, own.ports.registry)
    };
    Op::Register(Box::new(Registration {
        node: own.catalog_row(),
        skip_node_update: true,
        services: vec![service],
        checks: Vec::new(),
    }))
}
