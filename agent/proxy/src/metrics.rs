//! Request metrics: counts responses by service and status class. The agent exports these counters.

use hyper::StatusCode;
use parking_lot::Mutex;
use swarmer_core::proxy::protocol::Answers;

#[derive(Default)]
pub(crate) struct Counters(Mutex<Answers>);

impl Counters {
    pub(crate) fn add(&self, service: &str, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).saturating_sub(1);
        let mut all = self.0.lock();
        let counts = match all.get_mut(service) {
            Some(counts) => counts,
            None => all.entry(service.to_owned()).or_default(),
        };
        if let Some(count) = counts.get_mut(class) {
            *count += 1;
        }
    }

    pub(crate) fn now(&self) -> Answers {
        self.0.lock().clone()
    }
}
