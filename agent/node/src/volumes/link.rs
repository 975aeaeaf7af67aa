//! A job's stream to a node.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;

use super::copier::Pass;
use super::error::{Result, VolumeError, refused};
use super::orders::{self, CHANGES, ContainerOrder, CopierOrder, FolderOrder, Order};
use crate::peers::messages::Open;
use crate::store::Store;
use swarmer_core::model::{MemberStatus, NodeId};
use swarmer_runtime::pki::PeerIdentity;
use swarmer_runtime::rpc::{self, FrameStream};

const DIAL: Duration = Duration::from_secs(3);
/// Orders may take hours. A node that has said nothing for so long, and has no lease, is given up.
const SILENCE: Duration = Duration::from_secs(5);

pub(super) struct Link {
    pub(super) node: NodeId,
    pub(super) name: String,
    /// The node is not asked to pause or resume containers, because the volume has not changed.
    pub(super) skips_pause: bool,
    store: Arc<Store>,
    stream: FrameStream,
}

fn on(node: &str, what: impl Display) -> VolumeError {
    refused(format!("{node}: {what}"))
}

impl Link {
    pub(super) async fn open(
        store: &Arc<Store>,
        tls: &Arc<ClientConfig>,
        node: NodeId,
    ) -> Result<Self> {
        let name = store.state().name_of(node);
        let address = store.state().member(node).map(|member| member.rpc());
        let address =
            address.ok_or_else(|| on(&name, "the node is not a member of the cluster"))?;
        let dialed = rpc::dial(address, Arc::clone(tls), DIAL).await;
        let dialed = dialed.map_err(|error| on(&name, error))?;
        let found = dialed.certificates.first().map(PeerIdentity::from_der);
        if !matches!(found, Some(Ok(found)) if found.node == node) {
            return Err(on(&name, "a different node answers at its address"));
        }
        let open = postcard::to_stdvec(&Open::Volume).map_err(refused)?;
        Ok(Self {
            node,
            name,
            skips_pause: false,
            store: Arc::clone(store),
            stream: FrameStream::open(dialed, open).await?,
        })
    }

    pub(super) async fn ask<T: DeserializeOwned>(&mut self, order: Order) -> Result<T> {
        self.send(orders::json(&order)?.into()).await?;
        let item = self.next().await?;
        self.answer(&item)
    }

    pub(super) async fn folder<T: DeserializeOwned>(&mut self, order: FolderOrder) -> Result<T> {
        self.ask(Order::Folder(order)).await
    }

    pub(super) async fn containers<T: DeserializeOwned>(
        &mut self,
        order: ContainerOrder,
    ) -> Result<T> {
        if self.skips_pause && matches!(order, ContainerOrder::Pause | ContainerOrder::Resume) {
            return Ok(serde_json::from_value(serde_json::Value::Null)?);
        }
        self.ask(Order::Containers(order)).await
    }

    pub(super) async fn copier<T: DeserializeOwned>(&mut self, order: CopierOrder) -> Result<T> {
        self.ask(Order::Copier(order)).await
    }

    /// Returns when this node has read all. Only changes are passed on: a worker must give no orders.
    pub(super) async fn pass_to(&mut self, mirror: &mut Self, live: bool) -> Result<Pass> {
        let order = Order::Copier(CopierOrder::Pass { live });
        self.send(orders::json(&order)?.into()).await?;
        loop {
            let item = tokio::select! {
                item = self.next() => item?,
                error = mirror.next() => {
                    mirror.answer::<()>(&error?)?;
                    return Err(on(&mirror.name, "the node sent an unexpected response"));
                }
            };
            match item.first() {
                Some(&CHANGES) => mirror.send(item).await?,
                _ => return self.answer(&item),
            }
        }
    }

    fn answer<T: DeserializeOwned>(&self, item: &[u8]) -> Result<T> {
        let answer: std::result::Result<T, String> =
            serde_json::from_slice(item.get(1..).unwrap_or_default())?;
        // It is recorded in the cluster's state.
        answer.map_err(|why| on(&self.name, &why[..why.floor_char_boundary(600)]))
    }

    async fn send(&mut self, item: Bytes) -> Result {
        let sent = self.stream.sink.send(item).await;
        sent.map_err(|error| on(&self.name, error))
    }

    async fn next(&mut self) -> Result<Bytes> {
        loop {
            if let Ok(item) = tokio::time::timeout(SILENCE, self.stream.source.next()).await {
                return item.map_err(|error| on(&self.name, error));
            }
            let status = self.store.state().member(self.node).map(|one| one.status);
            if matches!(status, None | Some(MemberStatus::Failed)) {
                return Err(on(&self.name, "the node is unreachable"));
            }
        }
    }
}
