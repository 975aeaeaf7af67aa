//! This node's services and checks: what is registered through its agent ([`local`]) or found in its
//! containers ([`registrator`]), the runs of its checks, and the synchronization with the catalog.

mod alias;
pub(crate) mod api_labels;
pub mod checks;
pub mod cloud_machine;
pub mod failures;
mod probe;
pub mod registrator;
mod script;
pub mod sync;
pub(crate) mod volumes;
