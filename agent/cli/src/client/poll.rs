//! Waiting for the cluster.

use std::time::Duration;

use crate::failure::Failure;
use swarmer_core::model::duration;

/// What `--timeout` says.
pub(crate) fn timeout(text: &str) -> Result<Duration, Failure> {
    duration::parse(text).map_err(|error| {
        Failure::usage(
            format!("--timeout: {error}"),
            "use a number with a unit, as in 90s or 2m",
        )
    })
}

