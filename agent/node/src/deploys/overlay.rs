//! Reads the defaults for the overlay networks that a deploy creates.

use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_core::model::NodeId;
use swarmer_core::state::RecordError;
use swarmer_plan::network::encryption::{ENCRYPTION, OverlayDefaults};
use swarmer_plan::network::probes::smallest_mtu;

use crate::docker::mtu_at;

/// `node` is this node.
pub(super) async fn defaults(store: &Store, node: NodeId) -> Result<OverlayDefaults, RecordError> {
    let reported = reported_mtu(store).await;
    let state = store.state();
    let own = state.member(node).and_then(|member| mtu_at(member.address));
    Ok(OverlayDefaults {
        encrypted: state.get(ENCRYPTION)?.enabled,
        host_mtu: own.into_iter().chain(reported).min(),
    })
}

async fn reported_mtu(store: &Store) -> Option<u32> {
    match store.leader().ok()?.ask(Question::Status).await {
        Ok(Answer::Status(status)) => smallest_mtu(status.leases.iter().map(|lease| &lease.report)),
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(%error, "cannot read the MTUs of the nodes, so only this node's is used");
            None
        }
    }
}
