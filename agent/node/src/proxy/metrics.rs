//! The response counters of this node's proxy, for the agent's metrics.

use parking_lot::Mutex;
use swarmer_core::proxy::protocol::Answers;
use swarmer_runtime::metrics::Metric;

#[derive(Default)]
pub struct ProxyMetrics(Mutex<Answers>);

impl ProxyMetrics {
    pub(super) fn set(&self, answers: Answers) {
        *self.0.lock() = answers;
    }

    pub fn metrics(&self) -> Vec<Metric> {
        let all = self.0.lock();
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
