//! The types and views of Docker's objects.
//!
//! Objects stay raw JSON, because structs would drop the fields that a newer Docker adds. Services, their
//! specifications, tasks and nodes have types that own their JSON, and a view borrows any other object or part. Each
//! lists the keys that Swarmer reads or sets, and a test compares them with Docker's API definition.

mod engine;
pub(super) mod field;
pub(super) mod object;
mod service;
mod swarm;
#[cfg(test)]
mod tests;

pub use engine::*;
pub use field::List;
pub use service::*;
pub use swarm::*;
