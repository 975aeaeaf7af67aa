//! The integration tests that need more than `make test` may ask for. The directory names a test's tier.
//!
//! | Directory | Run by |
//! | --- | --- |
//! | `cluster`, `docker`, `systemd` | `make test-all`, or `make integration ONLY=NAME` |
//! | `soak` | `make release-check` and `make soak` |
//! | `vm` | `make test-image` |
//!
//! The tests of the last two are marked `#[ignore]`. `loopback` is a separate program.

mod cluster;
mod docker;
mod soak;
mod systemd;
mod vm;
