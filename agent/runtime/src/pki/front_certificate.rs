//! What a worker's registry port shows to the engine on the same machine.
//!
//! The cluster's CA signs the registry's names only for servers, since clients send passwords to whoever
//! has them. So the worker makes a certificate of its own, which no other machine trusts.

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
    /// For the engine, which trusts it for these names only.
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

/// Chooses by the name that a client asks for.
#[derive(Debug)]
pub(super) struct FrontCertificates {
    pub(super) front: FrontCertificate,
    /// For all other names.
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
