//! Compatibility with release 0.2.0: its stored data, its scripts and its interface. `tests/fixtures/v0.2.0/README.md`
//! describes the data.

mod generate;
mod interface;
mod package;
mod server;
mod stored_data;

// The release records are shared with the CLI's tests, which use the other readers.
#[allow(dead_code)]
#[path = "../../../../agent/swarmer/tests/program/interface/readers.rs"]
mod readers;
#[path = "../../../../agent/swarmer/tests/program/interface/released.rs"]
mod released;
