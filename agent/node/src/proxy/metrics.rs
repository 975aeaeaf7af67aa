//! The response counters of this node's proxy, for the agent's metrics.

use std::fmt::Write as _;

use parking_lot::Mutex;
use swarmer_core::proxy::protocol::Answers;

#[derive(Default)]
pub struct ProxyMetrics(Mutex<Answers>);

impl ProxyMetrics {
    pub(super) fn set(&self, answers: Answers) {
        *self.0.lock() = answers;
    }

    /// Appends the counters in Prometheus' text format.
    pub fn append(&self, text: &mut String) {
        let all = self.0.lock();
        if all.is_empty() {
            return;
        }
        let name = "swarmer_entry_responses_total";
        let help = "Responses of the proxy, by service and status class";
        // Writing to a string can't fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} counter");
        for (service, counts) in all.iter() {
            for (class, count) in (1..).zip(counts) {
                let labels = format!("service=\"{service}\",class=\"{class}xx\"");
                let _ = writeln!(text, "{name}{{{labels}}} {count}");
            }
        }
    }
}
