//! Decides how many copy passes run while a volume's services are running, and whether the services have to be
//! paused for a final pass.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Services are not stopped or paused for a final pass that would take longer.
pub const LONGEST_STOP: Duration = Duration::from_secs(10);
const SHORT: Duration = Duration::from_millis(500);
const MOST: usize = 10;

/// What a copy pass found out about writes to the volume. The lowest value describes a group of volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WriteActivity {
    /// A file was changed so recently that it can change again without getting a new timestamp.
    #[default]
    Recent,
    /// The pass had to look at some files, but any later write will show in their timestamps.
    Settled,
    /// No file has changed since the previous pass. The mirror therefore equals the volume as it was between
    /// the two passes, and a backup needs no pause.
    Unchanged,
}

/// Whether the passes so far, which `took` these times, are enough. Each pass sends what changed during the
/// previous one, so the passes get shorter unless the volume changes as fast as it is copied.
pub fn is_last_live_pass(took: &[Duration]) -> bool {
    match took {
        [.., last] if *last <= SHORT => true,
        [_, .., before, last] => took.len() >= MOST || *last * 5 > *before * 4,
        _ => false,
    }
}

/// Explains why the services must not be stopped for a final pass, after live passes that `took` these times
/// for so many `files`. There is no time limit unless a container uses the volume.
pub fn final_pass_refusal(took: &[Duration], files: u64, is_in_use: bool) -> Option<String> {
    let last = took
        .last()
        .filter(|last| is_in_use && **last > LONGEST_STOP)?;
    Some(format!(
        "the volume changes faster than it can be copied, or has too many files: copy pass {} still took {} s (files: {files}), \
         and services may be stopped for at most {} s. Scale them to 0 first, or wait for a quieter time",
        took.len(),
        last.as_secs(),
        LONGEST_STOP.as_secs()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_in_use_has_a_time_limit() {
        let took = |last| [60, 40, last].map(Duration::from_secs);
        assert_eq!(final_pass_refusal(&took(10), 7, true), None);
        assert_eq!(final_pass_refusal(&took(39), 7, false), None);
        let why = final_pass_refusal(&took(39), 7, true).unwrap();
        assert!(why.contains("pass 3 still took 39 s (files: 7),"), "{why}");
    }
}
