//! The image registry: images that were acknowledged are there, whatever happens to the servers.

mod conformance;
mod engines;
mod faults;
mod retries;
mod storage;
