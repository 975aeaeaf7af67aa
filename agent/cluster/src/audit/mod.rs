//! Records the requests that change something, and stores them in Raft. See [`swarmer_plan::audit`].

mod delivery;
mod docker_stream;
mod recorder;

pub use delivery::{Delivery, store_for_worker};
pub use docker_stream::{AuditedStream, NameOf};
pub use recorder::Recorder;
pub use recorder::{Client, Recording, certificate_holder};
