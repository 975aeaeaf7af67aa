//! The endpoints of the agent's features: `/v1/swarmer/`, `/metrics` and `/healthz`. `router.rs` lists all routes,
//! and the crate `swarmer_http` serves them.

mod api;
pub(crate) mod parts;
mod router;
mod swarmer;

#[cfg(test)]
mod tests;

pub use api::Api;
pub use parts::Parts;
pub use router::endpoints;
pub(crate) use swarmer::cluster_status::cluster_status;
