//! The agent's part of the HTTPS reverse proxy: its settings, its certificates, and the connection to the
//! process that serves requests (`agent/proxy`). `plan::proxy` makes the decisions.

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
