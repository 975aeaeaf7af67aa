//! Decides which certificates are accepted, and until when. TLS has already checked that the cluster's CA signed them.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use rustls::pki_types::CertificateDer;

use crate::store::Store;
use swarmer_core::model::{ClusterId, Role, Topic};
use swarmer_core::state::State;
use swarmer_runtime::pki::PeerIdentity;
use swarmer_runtime::task::clock;

/// Clones share the store.
#[derive(Clone)]
pub struct Certificates {
    pub cluster: ClusterId,
    pub store: Arc<Store>,
}

impl Certificates {
    /// Returns the identity in `certificate`, or the reason why the certificate is not accepted.
    pub fn identify(&self, certificate: &CertificateDer<'_>) -> Result<PeerIdentity, String> {
        let identity = PeerIdentity::from_der(certificate).map_err(|error| error.to_string())?;
        if self.store.is_former(identity.node) {
            let node = identity.node;
            return Err(format!(
                "node {node} was removed when the cluster was recovered"
            ));
        }
        check(&identity, self.cluster, &self.store.state())?;
        Ok(identity)
    }

    /// Returns, with the reason, as soon as this certificate is no longer accepted: it has expired,
    /// its node was removed, or the token that it was made with was revoked.
    pub fn ended(&self, identity: PeerIdentity) -> BoxFuture<'static, String> {
        let cluster = self.cluster;
        let store = Arc::clone(&self.store);
        async move {
            let changes = store.watch(vec![Topic::Members, Topic::Trust]);
            loop {
                if let Err(why) = check(&identity, cluster, &store.state()) {
                    return why;
                }
                let left = identity.not_after.duration_since(clock::wall());
                tokio::select! {
                    () = changes.changed() => {}
                    () = tokio::time::sleep(left.unwrap_or_default()) => {}
                }
            }
        }
        .boxed()
    }
}

fn check(identity: &PeerIdentity, cluster: ClusterId, state: &State) -> Result<(), String> {
    let node = identity.node;
    let role = identity.role;
    if identity.cluster != cluster {
        let theirs = identity.cluster;
        return Err(format!(
            "the certificate belongs to cluster {theirs}, but this is cluster {cluster}"
        ));
    }
    if identity.not_after <= clock::wall() {
        return Err("the certificate has expired".into());
    }
    if let Some(token) = identity.token.filter(|token| state.is_revoked(*token)) {
        return Err(format!(
            "the certificate was issued with token {token}, which was revoked"
        ));
    }
    match state.member(node) {
        Some(member) if member.key != identity.key || member.role != role => Err(format!(
            "the certificate does not match the key or role of node {}",
            member.name
        )),
        Some(_) => Ok(()),
        None if state.is_fenced(node) => Err(format!("node {node} was removed from the cluster")),
        // Operators are never members. A new server may be one that this node has not heard of yet.
        None if role != Role::Worker => Ok(()),
        None => Err(format!("{role} {node} is not a member of the cluster")),
    }
}
