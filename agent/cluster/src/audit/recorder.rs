//! Adds requests to this node's backlog. It only uses memory, so a request never waits for a disk or a leader.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use swarmer_core::model::{NodeId, TokenId, UnixMillis};
use swarmer_plan::audit::{
    Actor, ActorRole, Backlog, Class, Entry, Interface, is_read, without_secrets,
};
use swarmer_runtime::pki::PeerIdentity;
use swarmer_runtime::task::clock;
use tokio::sync::Notify;

use crate::store::Store;

pub struct Recorder {
    pub(super) node: String,
    pub(super) store: Arc<Store>,
    pub(super) backlog: Mutex<Backlog>,
    /// Wakes the delivery when a change was recorded.
    pub(super) changed: Notify,
}

/// Who sent a request, as its certificate or token shows.
#[derive(Clone, Copy)]
pub struct Client {
    pub role: ActorRole,
    pub token: Option<TokenId>,
    pub node: Option<NodeId>,
    pub address: Option<IpAddr>,
}

/// A request in progress. Dropping this value records the request, so it is recorded even if the client disconnects.
/// The value is empty for reads, because thousands of them may be waiting.
pub struct Recording(Option<Box<(Arc<Recorder>, Entry)>>);

impl Recorder {
    pub fn new(node: String, store: Arc<Store>) -> Arc<Self> {
        Arc::new(Self {
            node,
            store,
            backlog: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Begins to record a request, unless it only reads. `target` is its path and query.
    pub fn begin(
        self: &Arc<Self>,
        api: Interface,
        method: &str,
        target: &str,
        client: impl FnOnce() -> Client,
    ) -> Recording {
        if is_read(api, method, target) {
            return Recording(None);
        }
        let client = client();
        let time = clock::unix_millis();
        let mut by = Actor::new(client.role, client.token);
        if let Some(node) = client.node
            && client.role != ActorRole::Operator
        {
            by.name = self.store.state().name_of(node);
        }
        let entry = Entry {
            time,
            last: time,
            count: 1,
            by,
            from: client.address,
            node: self.node.clone(),
            api,
            method: method.to_owned(),
            path: without_secrets(target),
            status: None,
        };
        Recording(Some(Box::new((Arc::clone(self), entry))))
    }

    /// The entries that are not stored in Raft yet.
    pub fn backlog(&self) -> Backlog {
        self.backlog.lock().clone()
    }
}

impl Recording {
    pub(super) fn arrived_at(&mut self, time: UnixMillis) {
        if let Some((_, entry)) = self.0.as_deref_mut() {
            entry.time = time;
            entry.last = time;
        }
    }

    pub fn finish(mut self, status: u16) {
        if let Some((_, entry)) = self.0.as_deref_mut() {
            entry.status = Some(status);
        }
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if let Some((recorder, entry)) = self.0.take().map(|boxed| *boxed)
            && let Some(class) = Class::of(&entry)
        {
            recorder.backlog.lock().add(class, entry);
            if !class.is_summarised() {
                recorder.changed.notify_one();
            }
        }
    }
}

/// Identifies the client that presented `certificate`. The TLS handshake has already verified the CA's signature.
pub fn certificate_holder(certificate: Option<&[u8]>, address: IpAddr) -> Client {
    let certificate = certificate.map(CertificateDer::from);
    let identity = certificate.and_then(|der| PeerIdentity::from_der(&der).ok());
    let identity = identity.as_ref();
    Client {
        role: identity.map_or(ActorRole::Anonymous, |identity| identity.role.into()),
        token: identity.and_then(|identity| identity.token),
        node: identity.map(|identity| identity.node),
        address: Some(address),
    }
}
