//! Certificates that an operator has uploaded. A week before one expires, the cluster starts trying to
//! obtain its own.

use super::certificate_renewal::sealed;
use super::records::{self, ProxyError};
use crate::membership::authority::Authority;
use crate::store::Store;
use swarmer_core::plan::proxy::{BY_HAND, Place};
use swarmer_runtime::pki::proxy::{certified, names_of};
use swarmer_runtime::task::clock;

/// Stores a certificate and its key, both in PEM, for each of its names. Returns these.
pub async fn put(
    store: &Store,
    authority: &Authority,
    chain: &str,
    key: &str,
) -> Result<Vec<String>, ProxyError> {
    certified(chain, key)?;
    let names = names_of(chain)?;
    // Others, such as addresses, lead to no service.
    let names = names
        .into_iter()
        .filter_map(|name| Place::parse(&name).ok());
    let names: Vec<String> = names.map(|place| place.host).collect();
    if names.is_empty() {
        return Err(ProxyError::Wrong("the certificate has no host name".into()));
    }
    for name in &names {
        let record = sealed(authority, name, BY_HAND, chain.to_owned(), key)?;
        if record.ends <= clock::unix_millis() / 1000 {
            return Err(ProxyError::Wrong(format!(
                "the certificate for {name} has expired"
            )));
        }
        let state = store.state();
        let index = records::certificates(&state)?
            .get(name)
            .map_or(0, |(_, index)| *index);
        keep(store, name, Some(&record), index).await?;
    }
    Ok(names)
}

/// Forgets a certificate. If its name is still in use, the cluster makes another.
pub async fn remove(store: &Store, name: &str) -> Result<(), ProxyError> {
    let state = store.state();
    let known = records::certificates(&state)?;
    let Some((_, index)) = known.get(name) else {
        let why =
            format!("there is no certificate for {name}: `swarmer certificate list` shows all");
        return Err(ProxyError::Wrong(why));
    };
    keep(store, name, None, *index).await
}

async fn keep(
    store: &Store,
    name: &str,
    record: Option<&swarmer_core::plan::proxy::Certificate>,
    index: u64,
) -> Result<(), ProxyError> {
    match records::keep(store, name, record, index).await? {
        true => Ok(()),
        false => Err(ProxyError::Wrong(format!(
            "the certificate for {name} was changed by another request at the same time: try again"
        ))),
    }
}
