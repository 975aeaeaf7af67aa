//! The response counters of this node's proxy, for the agent's metrics and samples.

use parking_lot::Mutex;
use swarmer_core::proxy::protocol::Answers;
use swarmer_core::proxy::requests::RequestsByRoute;
use swarmer_runtime::metrics::Metric;

#[derive(Default)]
pub struct ProxyMetrics {
    answers: Mutex<Answers>,
    /// The samples that are not stored yet, each with its end in Unix milliseconds.
    requests: Mutex<Vec<(u64, RequestsByRoute)>>,
}

impl ProxyMetrics {
    pub(super) fn set(&self, answers: Answers, requests: Vec<(u64, RequestsByRoute)>) {
        *self.answers.lock() = answers;
        self.requests.lock().extend(requests);
    }

    pub(crate) fn take_requests(&self) -> Vec<(u64, RequestsByRoute)> {
        std::mem::take(&mut self.requests.lock())
    }

    pub fn metrics(&self) -> Vec<Metric> {
        let all = self.answers.lock();
        if all.is_empty() {
            return Vec::new();
        }
        let help = "Responses of the proxy, by service and status class";
        let mut metric = Metric::counter("swarmer_entry_responses_total", help);
        for (service, counts) in all.iter() {
            for (class, count) in (1..).zip(counts) {
                let class = format!("{class}xx");
                metric = metric.with(&[("service", service), ("class", &class)], *count as f64);
            }
        }
        vec![metric]
    }
}
