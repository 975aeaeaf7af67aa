//! Tells a server which images or volumes this node's Docker Engine has.

use std::sync::Arc;

use swarmer_cluster::membership::certificate::Certificates;
use swarmer_cluster::peers::inventory::Inventory;
use swarmer_cluster::peers::messages::Open;
use swarmer_runtime::rpc::{Incoming, Peer};

use super::{authorization, identify};
use crate::docker::LocalEngine;

/// Serves [`Open::Inventory`], on servers and on workers.
pub struct InventoryServer {
    pub certificates: Certificates,
    pub engine: Arc<LocalEngine>,
    pub is_registry_enabled: bool,
}

impl InventoryServer {
    pub(super) async fn serve(
        &self,
        peer: &Peer,
        images: Vec<String>,
        incoming: Incoming,
    ) -> Result<(), String> {
        let role = identify(&self.certificates, peer)?.role;
        let open = Open::Inventory(Vec::new());
        authorization::stream(role, &open).map_err(|why| why.to_string())?;
        let mut stream = incoming.into_stream();
        let volumes = match images.is_empty() {
            true => self.engine.node_volumes().await.ok(),
            false => None,
        };
        let inventory = Inventory {
            volumes,
            swarm_node: self.engine.swarm_node_id().await.unwrap_or_default(),
            images: self.engine.local_images(images).await,
            is_registry_enabled: self.is_registry_enabled,
        };
        let answer = serde_json::to_vec(&inventory).map_err(|error| error.to_string())?;
        let sent = stream.sink.send(answer).await;
        stream.sink.close().await;
        sent.map_err(|error| error.to_string())
    }
}
