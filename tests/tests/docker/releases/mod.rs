//! Compatibility with the releases since 0.2.0: their stored data, their scripts and their interface. The README of
//! each release in `tests/fixtures` describes its data.

mod fields;
mod fixture;
mod package;
pub(crate) mod release_0_2_0;
pub(crate) mod release_0_3_0;
mod release_0_4_0;
mod release_0_5_0;
pub(crate) mod release_0_6_0;
pub(crate) mod server;

// The release records are shared with the CLI's tests, which use the other readers.
#[allow(dead_code)]
#[path = "../../../../agent/swarmer/tests/program/interface/readers.rs"]
mod readers;
#[path = "../../../../agent/swarmer/tests/program/interface/released.rs"]
mod released;
