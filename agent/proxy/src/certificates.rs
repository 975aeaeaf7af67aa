//! The in-memory store of TLS certificates. A handshake selects its certificate by host name (SNI).
//!
//! Two kinds of handshake get a self-signed default certificate. Load balancers and their health checks often
//! send no SNI. And a host name that has no certificate yet must be reachable over HTTPS, because a CA follows
//! redirects to port 443 when it validates a challenge. A handshake for any other host name is refused.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use swarmer_core::proxy::protocol::Keys;
use swarmer_core::proxy::site::{Site, wanted};
use swarmer_runtime::pki::proxy::{certified, default_certificate};
use swarmer_runtime::task::{RepeatedLog, clock};

#[derive(Default)]
pub(crate) struct Certificates {
    by_name: RwLock<HashMap<String, Arc<CertifiedKey>>>,
    /// The host names of all sites.
    wanted: RwLock<HashSet<String>>,
    default: OnceLock<Option<Arc<CertifiedKey>>>,
    refusals: Mutex<RepeatedLog>,
}

impl Certificates {
    pub(crate) fn put(&self, name: &str, keys: Option<&Keys>) {
        let certified = keys
            .map(|keys| certified(&keys.chain, keys.key.expose()))
            .transpose();
        let mut all = self.by_name.write();
        match certified {
            Ok(Some(certified)) => drop(all.insert(name.to_owned(), certified)),
            Ok(None) => drop(all.remove(name)),
            Err(error) => {
                tracing::warn!(name, %error, "cannot load the certificate for this host name")
            }
        }
    }

    pub(crate) fn set_sites(&self, sites: &[Site]) {
        *self.wanted.write() = wanted(sites).into_iter().map(str::to_owned).collect();
    }

    /// The certificate of the host name itself, or else of its wildcard.
    pub(crate) fn find(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let all = self.by_name.read();
        look_up(host, |name| all.get(name).cloned())
    }

    fn is_wanted(&self, host: &str) -> bool {
        let wanted = self.wanted.read();
        look_up(host, |name| wanted.contains(name).then_some(())).is_some()
    }

    fn default_certificate(&self) -> Option<Arc<CertifiedKey>> {
        let create = || {
            default_certificate(clock::wall())
                .inspect_err(
                    |error| tracing::warn!(%error, "cannot create the default certificate"),
                )
                .ok()
        };
        self.default.get_or_init(create).clone()
    }
}

/// Tries the host name, and then the wildcard that covers it.
fn look_up<T>(host: &str, get: impl Fn(&str) -> Option<T>) -> Option<T> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    get(&host).or_else(|| get(&format!("*.{}", host.split_once('.')?.1)))
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(host) = hello.server_name() else {
            return self.default_certificate();
        };
        let temporary = || self.is_wanted(host).then(|| self.default_certificate())?;
        let found = self.find(host).or_else(temporary);
        // One line stands for all refused names, because scanners can send any number of them.
        if found.is_none() && self.refusals.lock().is_due("") {
            tracing::info!(
                host,
                "refused a TLS handshake, because no service has the host name in its SNI"
            );
        }
        found
    }
}
