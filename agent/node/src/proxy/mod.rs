//! The agent's part of the HTTPS reverse proxy: its settings, its certificates, and the connection to the
//! process that serves requests (`agent/proxy`). `plan::proxy` makes the decisions.

mod acme;
mod acme_account;
mod acme_client;
mod certificate_renewal;
mod commands;
mod config_server;
mod draining;
mod leaving;
mod link;
mod metrics;
mod overlay_routes;
mod records;
pub mod site_probe;
mod task_inspector;
mod task_probe;
mod traefik;
mod unreachable;
mod uploaded;

pub use certificate_renewal::CertificateRenewal;
pub use commands::ProxyCommands;
pub use config_server::ProxyConfigServer;
pub use draining::DrainLoop;
pub use leaving::ProxyLeave;
pub use link::{Link, Source};
pub use metrics::ProxyMetrics;
pub use records::{ProxyError, certificates, inventory, preflight, setting, sites};
pub use unreachable::unreachable;
