//! The process's only source of time. All code reads the time here, so a test that controls tokio's clock controls the
//! time for all of it.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, SystemTime};

use jiff::Timestamp;
use swarmer_core::model::UnixMillis;

/// Raft's heartbeats and the ticks of background loops are aligned to multiples of this interval, because an idle agent
/// spends most of its CPU time on waking up.
pub const BEAT: Duration = Duration::from_millis(100);

static MULTIPLIER: AtomicU32 = AtomicU32::new(1);

/// Sets `timing.multiplier` for this process. The agent calls this before it starts any task.
pub fn set_multiplier(multiplier: u32) {
    MULTIPLIER.store(multiplier, Ordering::Relaxed);
}

pub fn multiplier() -> u32 {
    MULTIPLIER.load(Ordering::Relaxed)
}

/// Multiplies a timeout that depends on the speed of the hosts or their network by `timing.multiplier`.
pub fn scaled(timeout: Duration) -> Duration {
    timeout.saturating_mul(multiplier())
}

/// Monotonic time: for leases, deadlines and ages.
pub fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "this is the one clock")]
    tokio::time::Instant::now().into_std()
}

/// Wall time: for certificates and logs only, since it may jump.
pub fn wall() -> SystemTime {
    #[expect(clippy::disallowed_methods, reason = "this is the one clock")]
    SystemTime::now()
}

/// Wall time.
pub fn unix_millis() -> UnixMillis {
    let since = wall().duration_since(SystemTime::UNIX_EPOCH);
    UnixMillis::ZERO + since.unwrap_or_default()
}

/// The time until the wall clock reaches the next multiple of `period`. It never exceeds `period`, even if the clock
/// jumps. Nodes that schedule periodic work this way do it at the same moment, so a server wakes once for all of them.
pub fn until_beat(period: Duration) -> Duration {
    shortened(period, period, wall())
}

/// Shortens `pause` so that it ends on a multiple of [`BEAT`]. A pause shorter than `BEAT` is unchanged.
pub fn on_beat(pause: Duration) -> Duration {
    shortened(pause, BEAT, wall())
}

fn shortened(pause: Duration, period: Duration, now: SystemTime) -> Duration {
    let now = now.duration_since(SystemTime::UNIX_EPOCH);
    let end = now.unwrap_or_default().saturating_add(pause);
    match end.as_nanos().checked_rem(period.as_nanos()) {
        Some(over) if pause >= period => pause - Duration::from_nanos_u128(over),
        _ => pause,
    }
}

/// A time in UTC, as in `2017-08-08 02:55:10`.
pub fn utc(time: UnixMillis) -> String {
    let time = Timestamp::from_millisecond(time.0.try_into().unwrap_or_default());
    time.unwrap_or_default().strftime("%F %T").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_on_the_last_beat_within_it() {
        let micros = Duration::from_micros;
        for (now, pause, wanted) in [
            (800_000, 100_000, 100_000),
            (800_300, 100_000, 99_700),
            (899_999, 100_000, 1),
            (800_300, 550_000, 499_700),
            (870_000, 550_000, 530_000),
            (870_000, 99_000, 99_000),
            (870_000, 0, 0),
        ] {
            let now = SystemTime::UNIX_EPOCH + micros(now);
            assert_eq!(shortened(micros(pause), BEAT, now), micros(wanted));
        }
    }

    #[test]
    fn times_have_leading_zeros() {
        assert_eq!(utc(UnixMillis(1_502_160_910_999)), "2017-08-08 02:55:10");
    }
}
