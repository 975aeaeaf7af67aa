//! Typed views of Docker's objects.
//!
//! Objects stay raw JSON, because structs would drop the fields that a newer Docker adds. Each view lists the keys
//! that Swarmer reads or sets, and a test compares them with Docker's API definition.

mod engine;
pub(super) mod field;
mod service;
mod swarm;
#[cfg(test)]
mod tests;

pub use engine::*;
pub use field::List;
pub use service::*;
pub use swarm::*;
