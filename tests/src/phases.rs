//! The phases of a test, printed with their times.

use std::time::Instant;

/// Prints a test's phases. They are shown when the test fails (or with `--nocapture`).
#[derive(Debug)]
pub struct Phases {
    name: String,
    start: Instant,
}

impl Phases {
    pub fn of(name: &str) -> Self {
        eprintln!("== {name}");
        Self {
            name: name.to_owned(),
            start: Instant::now(),
        }
    }

    /// Begins the next phase.
    pub fn phase(&self, description: &str) {
        eprintln!(
            "  {:6.1} s  {description}",
            self.start.elapsed().as_secs_f64()
        );
    }

    pub fn name(&self) -> &str {
        &self.name
    }
}
