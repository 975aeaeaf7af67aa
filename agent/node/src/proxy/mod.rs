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

pub use certificate_renewal::CertifyLoop;
pub use config_server::EntryKeeper;
pub use link::{Link, Source};
pub use metrics::EntryMetrics;
pub use records::{EntryError, certificates, outlook, set, setting, sites};
pub use uploaded::{put as put_certificate, remove as remove_certificate};
