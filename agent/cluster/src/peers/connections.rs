//! Connections to other agents. All calls to an agent share one connection, which is opened on first use. The other
//! side must present the certificate of the expected server.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::sync::oneshot;

use super::epoch;
use super::messages::{Call, CallError, CallReply, Open};
use crate::store::Store;
use swarmer_core::model::{ClusterId, CodecError, NodeId, Role};
use swarmer_runtime::pki::PeerIdentity;
use swarmer_runtime::rpc::{self, Calls, Dialed, FrameStream, RpcError};
use swarmer_runtime::task::{self, clock};

/// The connection timeout, after which a node counts as unreachable.
const DIAL: Duration = Duration::from_millis(1500);

#[derive(Debug, Clone, thiserror::Error)]
pub enum PeersError {
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error("{0}")]
    Refused(#[from] CallError),
    #[error("expected {expected} at {address}, but found {found}")]
    WrongNode {
        address: SocketAddr,
        found: String,
        expected: String,
    },
    #[error("the server at {0} was removed when the cluster was recovered")]
    Former(SocketAddr),
    #[error("cannot read or write a message: {0}")]
    Codec(#[from] CodecError),
}

impl PeersError {
    /// Whether the request may have reached the other side.
    pub fn may_have_arrived(&self) -> bool {
        matches!(
            self,
            Self::Rpc(RpcError::Closed { .. } | RpcError::Timeout { .. }) | Self::Codec(_)
        )
    }
}

/// Returns the TLS configuration for the next connection, with the current certificate.
pub type ClientTls = Arc<dyn Fn() -> Arc<ClientConfig> + Send + Sync>;

pub struct Peers {
    cluster: ClusterId,
    tls: ClientTls,
    /// The source of this node's epoch.
    store: OnceLock<Arc<Store>>,
    calls: Mutex<HashMap<SocketAddr, (NodeId, Calls)>>,
    /// Concurrent calls to an address share one handshake.
    dialing: Mutex<HashMap<SocketAddr, Arc<tokio::sync::Mutex<()>>>>,
}

impl Peers {
    pub fn new(cluster: ClusterId, tls: ClientTls) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            tls,
            store: OnceLock::new(),
            calls: Mutex::default(),
            dialing: Mutex::default(),
        })
    }

    /// Makes new connections send the store's epoch, and refuses to connect to servers that a recovery has removed.
    pub fn use_epoch_of(&self, store: Arc<Store>) {
        let _ = self.store.set(store);
    }

    /// Calls `node` at `address`.
    pub async fn call_at(
        self: &Arc<Self>,
        node: NodeId,
        address: SocketAddr,
        call: &Call,
        deadline: Duration,
    ) -> Result<CallReply, PeersError> {
        let request = crate::encoding::encode(&[], call)?;
        let calls = self.connect(node, address, deadline).await?;
        let answer = calls.call(request, deadline).await;
        if calls.is_closed() {
            self.forget(address, &calls);
        }
        let reply: Result<CallReply, CallError> =
            postcard::from_bytes(&answer?).map_err(CodecError::from)?;
        Ok(reply?)
    }

    /// Opens a stream to `node` at `address`.
    pub async fn stream_at(
        &self,
        node: NodeId,
        address: SocketAddr,
        open: &Open,
    ) -> Result<FrameStream, PeersError> {
        // Raft needs this particular server, whereas the callers of other streams can try the next one.
        let is_lasting = matches!(open, Open::Append(_));
        let dialed = self.dial(node, address, is_lasting).await?;
        Ok(FrameStream::open(dialed, crate::encoding::encode(&[], open)?).await?)
    }

    /// Drops this connection, unless another has replaced it already.
    fn forget(&self, address: SocketAddr, bad: &Calls) {
        let mut all = self.calls.lock();
        if all
            .get(&address)
            .is_some_and(|(_, calls)| calls.is_same(bad))
        {
            all.remove(&address);
        }
    }

    /// Drops all connections, so that new ones use the renewed certificate.
    pub fn forget_all(&self) {
        self.calls.lock().clear();
    }

    fn present(&self, node: NodeId, address: SocketAddr) -> Option<Calls> {
        let calls = self.calls.lock();
        let (who, calls) = calls.get(&address)?;
        (*who == node && !calls.is_closed()).then(|| calls.clone())
    }

    /// Returns the connection for calls, and opens it if necessary. The handshake continues if the caller gives up,
    /// so that the next call finds the connection open.
    pub(super) async fn connect(
        self: &Arc<Self>,
        node: NodeId,
        address: SocketAddr,
        deadline: Duration,
    ) -> Result<Calls, PeersError> {
        if let Some(calls) = self.present(node, address) {
            return Ok(calls);
        }
        let (mut done, made) = oneshot::channel();
        let peers = Arc::clone(self);
        let turn = Arc::clone(self.dialing.lock().entry(address).or_default());
        let _ = task::spawn("rpc dial", async move {
            let _turn = tokio::select! {
                biased;
                turn = turn.lock() => turn,
                () = done.closed() => return,
            };
            let _ = done.send(peers.connect_once(node, address).await);
        });
        let timeout = || RpcError::Timeout {
            address,
            after: deadline,
        };
        let made = tokio::time::timeout(deadline, made).await;
        made.map_err(|_| timeout())?.map_err(|_| timeout())?
    }

    async fn connect_once(&self, node: NodeId, address: SocketAddr) -> Result<Calls, PeersError> {
        if let Some(calls) = self.present(node, address) {
            return Ok(calls);
        }
        let calls = Calls::over(self.dial(node, address, true).await?);
        self.calls.lock().insert(address, (node, calls.clone()));
        Ok(calls)
    }

    async fn dial(
        &self,
        node: NodeId,
        address: SocketAddr,
        is_lasting: bool,
    ) -> Result<Dialed, PeersError> {
        let mut tls = (self.tls)();
        if let Some(store) = self.store.get() {
            if store.is_former(node) {
                return Err(PeersError::Former(address));
            }
            tls = epoch::stating(&tls, store);
        }
        let deadline = clock::scaled(DIAL);
        let dialed = if is_lasting {
            rpc::dial_lasting(address, tls, deadline).await?
        } else {
            rpc::dial(address, tls, deadline).await?
        };
        let identity = dialed.certificates.first().map(PeerIdentity::from_der);
        let wrong = |found: String| PeersError::WrongNode {
            address,
            found,
            expected: format!("server {node} of cluster {}", self.cluster),
        };
        match identity {
            Some(Ok(found))
                if found.node == node
                    && found.cluster == self.cluster
                    && found.role == Role::Server =>
            {
                Ok(dialed)
            }
            Some(Ok(found)) => Err(wrong(format!(
                "{} {} of cluster {}",
                found.role, found.node, found.cluster
            ))),
            Some(Err(error)) => Err(wrong(error.to_string())),
            None => Err(wrong("a node without a certificate".into())),
        }
    }
}
