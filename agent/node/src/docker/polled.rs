//! Avoids parsing a response again if the engine has sent the same bytes as last time.
//!
//! The agent on the Swarm leader's node lists all services every 2 s, and in an idle cluster the lists do not change.
//! Parsing them was most of that agent's CPU time. The engine is still asked every time, so no result is outdated.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmer_plan::spec::swarm::SwarmService;
use swarmer_plan::spec::{Service, Task, pins};

use super::error::EngineError;
use super::failover::ReplicatedServices;
use super::lists::parse_list;

/// The last response to each listing that is polled often and grows with the number of services.
#[derive(Default)]
pub(super) struct Polled {
    pub(super) services: LastResponse<Vec<(Service, pins::ServiceVolumes)>>,
    pub(super) services_with_counts: LastResponse<(ReplicatedServices, Vec<Service>)>,
    pub(super) tasks: LastResponse<Vec<Task>>,
    pub(super) registrator_services: LastResponse<Vec<SwarmService>>,
    pub(super) containers: LastResponse<Value>,
    pub(super) placeholders: LastResponse<Vec<Value>>,
    pub(super) task_volumes: LastResponse<BTreeMap<String, bool>>,
}

#[derive(Default)]
pub(super) struct LastResponse<T>(Mutex<Option<(Bytes, Arc<T>)>>);

impl<T> LastResponse<T> {
    /// Returns what `parse` makes of the body. `parse` must depend on nothing else.
    pub(super) fn parse(
        &self,
        body: Bytes,
        parse: impl FnOnce(&[u8]) -> Result<T, EngineError>,
    ) -> Result<Arc<T>, EngineError> {
        let last = self.0.lock().take();
        let parsed = match last.filter(|(known, _)| *known == body) {
            Some((_, parsed)) => parsed,
            None => Arc::new(parse(&body)?),
        };
        *self.0.lock() = Some((body, Arc::clone(&parsed)));
        Ok(parsed)
    }
}

impl<T: DeserializeOwned> LastResponse<Vec<T>> {
    pub(super) fn list(&self, act: &'static str, body: Bytes) -> Result<Arc<Vec<T>>, EngineError> {
        self.parse(body, |body| parse_list(act, body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_bytes_give_the_previous_result() {
        let last = LastResponse::<Vec<Value>>::default();
        let list = |body: &'static str| last.list("ls", Bytes::from(body)).unwrap();
        let first = list("[1]");
        assert!(Arc::ptr_eq(&first, &list("[1]")));
        assert_eq!(*list("[2]"), [2]);
        assert_eq!(*list("[1]"), [1]);
    }
}
