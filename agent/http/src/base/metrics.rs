//! Metrics about this agent's HTTP responses.

use std::sync::atomic::{AtomicU64, Ordering};

use swarmer_runtime::metrics::Metric;

/// Returns another module's metrics.
pub type MetricsSource = Box<dyn Fn() -> Vec<Metric> + Send + Sync>;

/// The status classes by which responses are counted.
pub const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

pub struct Metrics {
    pub answers: [AtomicU64; CLASSES.len()],
    waiting: AtomicU64,
    pub sources: Vec<MetricsSource>,
}

/// Counts a blocking query until it is dropped.
pub(crate) struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Metrics {
    pub(crate) fn new(sources: Vec<MetricsSource>) -> Self {
        Self {
            answers: Default::default(),
            waiting: AtomicU64::new(0),
            sources,
        }
    }

    pub(crate) fn answered(&self, status: u16) {
        let class = usize::from(status / 100).saturating_sub(1);
        if let Some(counter) = self.answers.get(class) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn waiting(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Waiting(&self.waiting)
    }

    pub fn waiters(&self) -> u64 {
        self.waiting.load(Ordering::Relaxed)
    }
}
