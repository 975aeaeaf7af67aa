//! The certificate that a worker's registry port presents to the Docker Engine on the same machine.
//!
//! The cluster's CA signs the registry's names only for servers, because clients send passwords to any host with a
//! certificate for those names. A worker therefore creates a self-signed certificate, which no other machine trusts.

use std::sync::Arc;

use rcgen::CertificateParams;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::PkiError;
use super::cert_store::{CertStore, certified};
use super::node_key::NodeKey;
use super::tls::TlsError;

#[derive(Clone, Debug)]
pub struct FrontCertificate {
    names: Vec<String>,
    certified: Arc<CertifiedKey>,
    /// The certificate for the Docker Engine, which trusts it for `names` only.
    pub pem: String,
}

impl FrontCertificate {
    pub fn new(names: Vec<String>, key: &NodeKey) -> Result<Self, PkiError> {
        let params = CertificateParams::new(names.clone()).map_err(TlsError::JoinCertificate)?;
        let signed = params
            .self_signed(key.pair())
            .map_err(TlsError::JoinCertificate)?;
        Ok(Self {
            names,
            certified: certified(key, vec![signed.der().clone()])?,
            pem: signed.pem(),
        })
    }
}

/// Selects the certificate by the server name that the client requests (SNI).
#[derive(Debug)]
pub(super) struct FrontCertificates {
    pub(super) front: FrontCertificate,
    /// The node's own certificate, which is used for all other names.
    pub(super) node: Arc<CertStore>,
}

impl ResolvesServerCert for FrontCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let asked = hello.server_name();
        if self.front.names.iter().any(|name| asked == Some(name)) {
            return Some(Arc::clone(&self.front.certified));
        }
        self.node.resolve(hello)
    }
}
