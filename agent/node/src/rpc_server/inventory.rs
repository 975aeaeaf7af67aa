//! Tells a server which images, volumes or running containers this node's Docker Engine has, and pulls or pushes an
//! image for it.

use std::sync::Arc;

use futures_util::future::join_all;
use swarmer_cluster::membership::certificate::Certificates;
use swarmer_cluster::peers::inventory::{CONFIRM_TIMEOUT, Inventory};
use swarmer_cluster::peers::messages::Open;
use swarmer_plan::spec::health_output;
use swarmer_plan::spec::image_copy::repository_of_copy;
use swarmer_plan::spec::views::ContainerView;
use swarmer_runtime::rpc::{Incoming, Peer};

use super::{authorization, identify};
use crate::docker::LocalEngine;

/// Serves the requests about a member's images and containers, such as [`Open::Inventory`], on servers and on workers.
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
            Open::Push {
                image,
                architecture,
                target,
            } => {
                let pushed = self.engine.push_as(&image, &architecture, &target).await;
                serde_json::to_vec(&pushed.err())
            }
            Open::Confirm(containers) => serde_json::to_vec(&self.unconfirmed(containers).await),
            Open::HealthOutput(container) => {
                let found = self.engine.inspect_container(&container).await;
                serde_json::to_vec(&health_output::last_failure(&found.unwrap_or_default()))
            }
            _ => return Ok(()),
        };
        let answer = answer.map_err(|error| error.to_string())?;
        let sent = stream.sink.send(answer).await;
        stream.sink.close().await;
        sent.map_err(|error| error.to_string())
    }

    /// Docker's lists show a container as running while Docker cleans it up, but `inspect` waits until that is done.
    async fn unconfirmed(&self, containers: Vec<String>) -> Vec<String> {
        let checks = containers.into_iter().map(|id| async move {
            let answer = tokio::time::timeout(CONFIRM_TIMEOUT, self.engine.inspect_container(&id));
            let runs = matches!(answer.await, Ok(Ok(one)) if ContainerView(&one).is_running());
            (!runs).then_some(id)
        });
        join_all(checks).await.into_iter().flatten().collect()
    }

    async fn inventory(&self, images: Vec<String>) -> Inventory {
        let volumes = if images.is_empty() {
            self.engine.node_volumes().await.ok()
        } else {
            None
        };
        let images = self.engine.local_images(images).await;
        let mut probes = Vec::new();
        for (image, found) in &images {
            if found.is_none() && repository_of_copy(image).is_some() {
                probes.push(async move {
                    Some((image.clone(), self.engine.pull_obstacle(image).await?))
                });
            }
        }
        let unpullable = join_all(probes).await.into_iter().flatten().collect();
        Inventory {
            unpullable,
            volumes,
            swarm_node: self.engine.swarm_node_id().await.unwrap_or_default(),
            images,
            is_registry_enabled: self.is_registry_enabled,
        }
    }
}
