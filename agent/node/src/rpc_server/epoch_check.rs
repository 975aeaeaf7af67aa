//! Checks the epoch of every RPC connection between members (safety.md, E2).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use swarmer_cluster::peers::epoch;
use swarmer_cluster::peers::messages::Open;
use swarmer_cluster::recovery::Recoveries;
use swarmer_cluster::store::Store;
use swarmer_plan::recovery::{Caller, admit};
use swarmer_runtime::pki::PeerIdentity;
use swarmer_runtime::rpc::{Incoming, Peer};

use super::RpcServer;

impl RpcServer {
    /// No member is served before this is called.
    pub fn set_recoveries(&self, store: Arc<Store>, recoveries: Arc<Recoveries>) {
        let _ = self.recoveries.set((store, recoveries));
    }

    /// Whether new nodes must look for the recovered cluster instead of joining this server.
    pub(super) fn is_superseded(&self) -> bool {
        let recoveries = self.recoveries.get();
        recoveries.is_some_and(|(_, recoveries)| recoveries.is_superseded.load(Ordering::Relaxed))
    }

    /// Serves a member of this node's epoch until that epoch ends. Other nodes may only compare epochs.
    pub(super) async fn serve_in_epoch(&self, peer: Peer, incoming: Incoming) {
        let identity = peer.certificates.first().map(PeerIdentity::from_der);
        let (Some((store, recoveries)), Some(Ok(identity))) = (self.recoveries.get(), identity)
        else {
            return;
        };
        if let Some(Ok(Open::Recovery)) = incoming.opening().map(postcard::from_bytes) {
            return Box::pin(recoveries.serve(&identity, incoming.into_stream())).await;
        }
        let epoch_ended = store.epoch_ended();
        let caller = Caller {
            node: identity.node,
            role: identity.role,
            epoch: epoch::stated(&peer.offered),
            is_member: store.state().member(identity.node).is_some(),
        };
        match admit(store.recovery().as_deref(), caller) {
            Ok(()) => tokio::select! {
                biased;
                () = epoch_ended => {}
                () = Box::pin(self.serve_member(peer, incoming)) => {}
            },
            Err(why) if self.refusals.is_due(peer.address.ip()) => {
                tracing::warn!(peer = %peer.address, %why, "refused a connection");
            }
            Err(_) => {}
        }
    }
}
