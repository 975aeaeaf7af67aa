//! The way in from outside, as the agent has it: what an operator has set, the certificates, and the link to
//! the process that serves the requests (`agent/proxy`). `plan::proxy` decides.

mod acme;
mod certificate_renewal;
mod config_server;
mod link;
mod metrics;
mod records;
mod traefik;
mod uploaded;

pub use certificate_renewal::CertificateRenewal;
pub use config_server::ProxyConfigServer;
pub use link::{Link, Source};
pub use metrics::ProxyMetrics;
pub use records::{ProxyError, certificates, outlook, set, setting, sites};
pub use uploaded::{put as put_certificate, remove as remove_certificate};
