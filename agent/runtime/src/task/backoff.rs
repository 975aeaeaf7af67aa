//! How long to wait before trying again.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Doubles from `first` to `cap`, with jitter: each wait is drawn from the upper half of the current
/// step, so that nodes that failed together do not retry together.
#[derive(Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    delays: ExponentialBackoff,
}

impl Backoff {
    /// Starts at `first`, never waits longer than `cap`.
    pub fn new(first: Duration, cap: Duration) -> Self {
        // backon's jitter adds up to a whole step.
        let builder = ExponentialBuilder::new()
            .with_min_delay(first / 2)
            .with_max_delay(cap / 2)
            .with_jitter()
            .without_max_times();
        let delays = builder.build();
        Self { builder, delays }
    }

    /// How long to wait now. The next wait is longer.
    pub fn next_delay(&mut self) -> Duration {
        self.delays.next().unwrap_or_default()
    }

    /// After a success: starts again at the first wait.
    pub fn reset(&mut self) {
        self.delays = self.builder.build();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Duration = Duration::from_millis(100);
    const CAP: Duration = Duration::from_secs(2);

    #[test]
    fn waits_double_up_to_the_cap_and_start_over_after_a_success() {
        let mut backoff = Backoff::new(FIRST, CAP);
        for step in [100, 200, 400, 800, 1600, 2000, 2000] {
            let delay = backoff.next_delay().as_millis();
            assert!((step / 2..=step).contains(&delay), "{delay} of {step} ms");
        }
        backoff.reset();
        assert!(backoff.next_delay().as_millis() <= FIRST.as_millis());
    }

    #[test]
    fn two_nodes_that_fail_together_retry_at_different_times() {
        let mut one = Backoff::new(FIRST, CAP);
        let mut other = Backoff::new(FIRST, CAP);
        assert!((0..5).any(|_| one.next_delay() != other.next_delay()));
    }

    #[test]
    fn extreme_durations_do_not_overflow() {
        let mut backoff = Backoff::new(Duration::MAX, Duration::MAX);
        assert!(backoff.next_delay() >= Duration::MAX / 2);
        assert_eq!(
            Backoff::new(FIRST, Duration::ZERO).next_delay(),
            Duration::ZERO
        );
    }
}
