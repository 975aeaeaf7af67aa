//! Tells a server which images or volumes this node's Docker Engine has, and pulls an image for it.

use std::sync::Arc;

use swarmer_cluster::membership::certificate::Certificates;
use swarmer_cluster::peers::inventory::Inventory;
use swarmer_cluster::peers::messages::Open;
use swarmer_runtime::rpc::{Incoming, Peer};

use super::{authorization, identify};
use crate::docker::LocalEngine;

/// Serves [`Open::Inventory`] and [`Open::Pull`], on servers and on workers.
pub struct InventoryServer {
    pub certificates: Certificates,
    pub engine: Arc<LocalEngine>,
    pub is_registry_enabled: bool,
}

impl InventoryServer {
    pub(super) async fn serve(
        &self,
        peer: &Peer,
        open: Open,
        incoming: Incoming,
    ) -> Result<(), String> {
        let role = identify(&self.certificates, peer)?.role;
        authorization::stream(role, &open).map_err(|why| why.to_string())?;
        let mut stream = incoming.into_stream();
        let answer = match open {
            Open::Inventory(images) => serde_json::to_vec(&self.inventory(images).await),
            Open::Pull { image, login } => {
                let pulled = self.engine.pull_missing(&image, Some(&login)).await;
                serde_json::to_vec(&pulled.err())
            }
            _ => return Ok(()),
        };
        let answer = answer.map_err(|error| error.to_string())?;
        let sent = stream.sink.send(answer).await;
        stream.sink.close().await;
        sent.map_err(|error| error.to_string())
    }

    async fn inventory(&self, images: Vec<String>) -> Inventory {
        let volumes = match images.is_empty() {
            true => self.engine.node_volumes().await.ok(),
            false => None,
        };
        Inventory {
            volumes,
            swarm_node: self.engine.swarm_node_id().await.unwrap_or_default(),
            images: self.engine.local_images(images).await,
            is_registry_enabled: self.is_registry_enabled,
        }
    }
}
