//! The one clock. Everything reads the time here, so that a test that controls tokio's clock
//! controls all of it.

use std::time::{Duration, Instant, SystemTime};

use time::OffsetDateTime;

/// Monotonic time: for leases, deadlines and ages.
#[must_use]
pub fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "this is the one clock")]
    tokio::time::Instant::now().into_std()
}

/// Wall time: for certificates and logs only, since it may jump.
#[must_use]
pub fn wall() -> SystemTime {
    #[expect(clippy::disallowed_methods, reason = "this is the one clock")]
    SystemTime::now()
}

/// Wall time in Unix milliseconds.
#[must_use]
pub fn unix_millis() -> u64 {
    let since = wall().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// Until the wall clock is next at a multiple of `period`: at most that long, however the clock jumps. Who
/// repeats something on this beat does so together with all others, and a server wakes once for all of them.
#[must_use]
pub fn until_beat(period: Duration) -> Duration {
    let millis = u64::try_from(period.as_millis()).unwrap_or(u64::MAX).max(1);
    Duration::from_millis(millis - unix_millis() % millis)
}

/// Unix milliseconds in UTC, as in `2017-08-08 02:55:10`.
#[must_use]
pub fn utc(unix_millis: u64) -> String {
    let seconds = i64::try_from(unix_millis / 1000).unwrap_or_default();
    let at = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second) = at.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02}", at.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_leading_zeros() {
        assert_eq!(utc(1_502_160_910_999), "2017-08-08 02:55:10");
    }
}
