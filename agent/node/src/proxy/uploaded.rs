//! Certificates that an operator has uploaded. [`swarmer_plan::proxy::Inventory`] decides when the cluster
//! replaces them.

use swarmer_cluster::membership::authority::Authority;
use swarmer_cluster::store::Store;
use swarmer_core::proxy::names::Place;
use swarmer_plan::proxy::BY_HAND;
use swarmer_runtime::pki::proxy::{certified, names_of};

use super::records::{self, ProxyError};

/// Stores a certificate and its key, both in PEM, under each of its host names. Returns these names.
pub async fn put(
    store: &Store,
    authority: &Authority,
    chain: &str,
    key: &str,
) -> Result<Vec<String>, ProxyError> {
    certified(chain, key)?;
    // A certificate can also have IP addresses, which no service can use.
    let names = names_of(chain)?.into_iter();
    let names = names.filter_map(|name| Place::parse(&name).ok());
    let names: Vec<String> = names.map(|place| place.host).collect();
    if names.is_empty() {
        return Err(ProxyError::Wrong("the certificate has no host name".into()));
    }
    for name in &names {
        let record = records::sealed(authority, name, BY_HAND, chain.to_owned(), key)?;
        if !record.is_valid(records::now()) {
            return Err(ProxyError::Wrong(format!(
                "the certificate for {name} has expired"
            )));
        }
        let (current, index) = records::certificate(&store.state(), name)?;
        if !records::replace(store, name, &current, &record, index).await? {
            return Err(records::conflict(name));
        }
    }
    Ok(names)
}
