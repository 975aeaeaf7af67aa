//! The proxy's settings and certificates in the cluster state. Agents of 0.1.0 store these internal
//! entries without reading them.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::local_node::LocalNode;
use crate::store::{Store, StoreError};
use crate::swarm;
use swarmer_core::model::Requester;
use swarmer_core::plan::proxy::{
    CERTIFICATES, CLUSTER, Certificate, Outlook, SETTING, Setting, Sites, Zones, of_traefik,
    sites as decide,
};
use swarmer_core::state::{RecordError, State};
use swarmer_runtime::pki::PkiError;

#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("cannot use the proxy's socket: {0}")]
    Socket(#[from] std::io::Error),
    #[error("{0}")]
    Acme(#[from] instant_acme::Error),
    /// Worth another try at once.
    #[error("{0}")]
    Again(String),
    #[error("{0}")]
    Wrong(String),
}

impl ProxyError {
    /// Whether the same may work in a moment. CAs refuse a stale nonce now and then.
    pub(super) fn is_brief(&self) -> bool {
        match self {
            Self::Again(_) => true,
            Self::Acme(instant_acme::Error::Api(problem)) => {
                let kind = problem.r#type.as_deref();
                kind.is_some_and(|kind| kind.ends_with(":badNonce"))
            }
            _ => false,
        }
    }

    /// Whether the CA was not reached, or was too slow: what was ordered there can still be fetched.
    pub(super) fn leaves_order(&self) -> bool {
        use instant_acme::Error::{Api, Http, Json, Other, Timeout};
        match self {
            Self::Acme(Timeout(_) | Http(_) | Json(_) | Other(_)) | Self::Store(_) => true,
            Self::Acme(Api(problem)) => problem.status.is_some_and(|status| status >= 500),
            _ => false,
        }
    }
}

/// `None`: the way in is closed.
pub fn setting(state: &State) -> Result<Option<Setting>, RecordError> {
    Ok(SETTING.read(state)?.0)
}

pub async fn set(
    store: &Store,
    by: Requester,
    setting: Option<&Setting>,
) -> Result<(), ProxyError> {
    if let Some(setting) = setting {
        setting.check().map_err(ProxyError::Wrong)?;
    }
    let op = SETTING.put(setting, None)?;
    Ok(store.write_for(by, op).await.map(drop)?)
}

/// Which services can be reached from outside, and what is wrong with their labels.
pub fn sites(state: &State, setting: &Setting, node: &LocalNode) -> Result<Sites, RecordError> {
    let zones = Zones::new(node.stack.as_str(), node.dc.as_str());
    let zones = (setting.ca == CLUSTER).then_some(&zones);
    let services = swarm::services(state)?;
    let mut found = decide(&services, zones);
    if setting.certificates_only {
        found.sites.extend(of_traefik(&services, zones));
    }
    Ok(found)
}

/// What a stack's services mean for the way in, before they are deployed.
pub fn outlook(
    state: &State,
    wanted: &BTreeMap<String, Value>,
    node: &LocalNode,
) -> Result<Outlook, RecordError> {
    let setting = setting(state)?;
    let zones = Zones::new(node.stack.as_str(), node.dc.as_str());
    let by_cluster = setting.as_ref().filter(|setting| setting.ca == CLUSTER);
    let zones = by_cluster.map(|_| &zones);
    let present = swarm::services(state)?;
    Ok(Outlook::of(&present, wanted, setting.as_ref(), zones))
}

/// All certificates by name, with their indexes.
pub fn certificates(state: &State) -> Result<BTreeMap<String, (Certificate, u64)>, RecordError> {
    let read = CERTIFICATES
        .entries(state)
        .map(|(name, bytes, index)| Ok((name.to_owned(), (CERTIFICATES.decode(bytes)?, index))));
    read.collect()
}

/// Replaces the record of a name that has the index `expect` (0: absent); `false`: it has another one.
pub(super) async fn keep(
    store: &Store,
    name: &str,
    certificate: Option<&Certificate>,
    expect: u64,
) -> Result<bool, ProxyError> {
    let op = CERTIFICATES.named(name).put(certificate, Some(expect))?;
    Ok(store.compare_and_set(op).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_left_if_the_ca_was_away_and_not_if_it_refused() {
        let says = |status: u16| {
            let problem = serde_json::json!({ "status": status, "detail": "no" });
            ProxyError::Acme(
                serde_json::from_value::<instant_acme::Problem>(problem)
                    .unwrap()
                    .into(),
            )
        };
        let broken = instant_acme::Error::Other("connection reset".into());
        let slow = instant_acme::Error::Timeout(None);
        for error in [says(503), broken.into(), slow.into()] {
            assert!(error.leaves_order(), "{error}");
        }
        for error in [says(403), ProxyError::Wrong("it refused".to_owned())] {
            assert!(!error.leaves_order(), "{error}");
        }
    }
}
