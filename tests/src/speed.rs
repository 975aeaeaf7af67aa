//! Speed limits. A busy machine must not fail a test, so only `make bench-limits` enforces them. It runs the tests
//! that `.config/nextest.toml` lists for it, one at a time and on the release binary.

use std::time::Duration;

use anyhow::{Result, ensure};

/// Whether this run is a benchmark, in which a missed speed limit is a failure.
pub fn is_enforced() -> bool {
    std::env::var_os("SWARMER_SPEED_LIMITS").is_some()
}

/// Prints how long `what` took. In a benchmark, fails if that is not below `limit`.
pub fn limit(what: &str, took: Duration, limit: Duration) -> Result<()> {
    let line = format!("{what} took {took:.2?}; the speed limit is {limit:?}");
    ensure!(took < limit || !is_enforced(), "{line}");
    eprintln!("    {line}");
    Ok(())
}
