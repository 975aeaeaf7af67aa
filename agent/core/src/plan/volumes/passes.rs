//! How often a volume is copied while its services run, before they stand still for the last pass.

use std::time::Duration;

/// Services are not stopped or paused for a last pass that would take longer.
pub const LONGEST_STOP: Duration = Duration::from_secs(10);
const SHORT: Duration = Duration::from_millis(500);
const MOST: usize = 10;

/// `took`: the passes so far. Each sends what changed during the one before, so they get shorter, unless
/// the volume changes as fast as it is copied.
#[must_use]
pub fn is_last_live_pass(took: &[Duration]) -> bool {
    match took {
        [.., last] if *last <= SHORT => true,
        [_, .., before, last] => took.len() >= MOST || *last * 5 > *before * 4,
        _ => false,
    }
}
