//! The in-memory store of TLS certificates. A handshake selects its certificate by host name (SNI).

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use swarmer_core::plan::proxy::Keys;
use swarmer_runtime::pki::proxy::certified;

#[derive(Default)]
pub(crate) struct Certificates(RwLock<HashMap<String, Arc<CertifiedKey>>>);

impl Certificates {
    pub(crate) fn put(&self, name: &str, keys: Option<&Keys>) {
        let certified = keys
            .map(|keys| certified(&keys.chain, &keys.key))
            .transpose();
        let mut all = self.0.write();
        match certified {
            Ok(Some(certified)) => drop(all.insert(name.to_owned(), certified)),
            Ok(None) => drop(all.remove(name)),
            Err(error) => {
                tracing::warn!(name, %error, "cannot load the certificate for this host name")
            }
        }
    }

    /// The name's own, or that of its wildcard.
    pub(crate) fn find(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let all = self.0.read();
        let wildcard = || {
            let (_, domain) = host.split_once('.')?;
            all.get(&format!("*.{domain}"))
        };
        all.get(&host).or_else(wildcard).cloned()
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.find(hello.server_name()?)
    }
}
