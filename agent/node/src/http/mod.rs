//! The HTTP API: Consul's, including its texts (<https://developer.hashicorp.com/consul/api-docs>),
//! Swarmer's own under `/v1/swarmer/`, `/metrics` and `/healthz`. `router.rs` lists the endpoints.
//!
//! To keep: default and consistent reads are linearizable, only `?stale` and `?cached` are answered
//! from this node's copy (R6); what a worker can't answer itself it forwards to a server; operators'
//! endpoints are never served on plain HTTP or to another node (T6); no request can cause a panic.

pub(crate) mod base;
mod consul;
mod endpoint;
mod router;
mod server;
mod swarmer;

#[cfg(test)]
mod tests;

pub use base::api::Api;
pub use base::caller::{Access, Caller, Via};
pub use base::metrics::MetricsSource;
pub use base::parts::Parts;
pub use router::endpoints;
pub use server::Server;
pub use server::listeners::{
    CertificateCheck, Holder, Tls, TokenCheck, bind_unix, serve_plain, serve_tls, serve_unix,
};
pub(crate) use swarmer::cluster_status::cluster_status;
