//! Waiting for conditions. The only file that sleeps.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

/// Short, so that measured times are accurate to a few milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(300);

/// A check that runs a program would keep a core busy for the whole wait, and slow down the other tests. So the pause
/// is four times as long as the check, but delays the result by at most a tenth of the time that has passed.
fn pause(check: Duration, waited: Duration) -> Duration {
    (check * 4)
        .min(waited / 10)
        .clamp(POLL_INTERVAL, LONGEST_PAUSE)
}

/// Calls `look` until it returns `Ok`, and returns that. After `within` the last `Err` is in the error.
pub fn until<T>(fact: &str, within: Duration, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        let (took, seen) = timed(&mut look);
        match seen {
            Ok(found) => return Ok(found),
            Err(seen) if start.elapsed() >= within => {
                return Err(anyhow!(
                    "after {:.1} s it is still not true that {fact}; last seen: {seen:#}",
                    start.elapsed().as_secs_f64()
                ));
            }
            Err(_) => thread::sleep(pause(took, start.elapsed())),
        }
    }
}

/// Fails as soon as `look` does within `during`: for conditions that must stay true.
pub fn holds_for(fact: &str, during: Duration, mut look: impl FnMut() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < during {
        let (took, seen) = timed(&mut look);
        if let Err(seen) = seen {
            return Err(anyhow!(
                "after {:.1} s it is no longer true that {fact}; seen: {seen:#}",
                start.elapsed().as_secs_f64()
            ));
        }
        thread::sleep(pause(took, start.elapsed()));
    }
    Ok(())
}

/// Sleeps, where the test is about time ("a server starts a second late"), and prints why.
pub fn sleep(why: &str, time: Duration) {
    eprintln!("    … {:.1} s: {why}", time.as_secs_f64());
    thread::sleep(time);
}

/// Sleeps in a loop that would otherwise use up the machine.
pub fn briefly(time: Duration) {
    thread::sleep(time);
}

/// How long `act` took, and its result.
pub fn timed<T>(act: impl FnOnce() -> T) -> (Duration, T) {
    let start = Instant::now();
    let result = act();
    (start.elapsed(), result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::bail;

    #[test]
    fn an_error_has_the_condition_and_what_was_seen_last() {
        let failed: Result<()> = until("the moon is blue", Duration::from_millis(20), || {
            bail!("a white moon")
        });
        let text = failed.unwrap_err().to_string();
        assert!(text.contains("the moon is blue"), "{text}");
        assert!(text.contains("a white moon"), "{text}");
    }

    #[test]
    fn only_expensive_checks_of_long_waits_are_repeated_less_often() {
        let ms = Duration::from_millis;
        for (check, waited, expected) in [
            (1, 9000, 5),
            (50, 50, 5),
            (50, 1000, 100),
            (50, 9000, 200),
            (900, 9000, 300),
        ] {
            assert_eq!(
                pause(ms(check), ms(waited)),
                ms(expected),
                "{check} {waited}"
            );
        }
    }

    #[test]
    fn a_wait_returns_the_first_success() {
        let mut looks = 0;
        let found = until("the third look succeeds", Duration::from_secs(5), || {
            looks += 1;
            if looks < 3 {
                bail!("look {looks}")
            }
            Ok(looks)
        });
        assert_eq!(found.unwrap(), 3);
    }
}
