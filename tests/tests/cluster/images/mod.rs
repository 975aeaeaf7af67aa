//! The image registry: images that were acknowledged are there, whatever happens to the servers.

pub(crate) mod conformance;
pub(crate) mod faults;
pub(crate) mod retries;
mod starting;
mod storage;
