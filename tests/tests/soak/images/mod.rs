//! The long tests of the registry.

mod conformance;
mod engines;
mod retries;
