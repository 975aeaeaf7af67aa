//! Request counters. A successful request costs a few increments; the details are only recorded for failures.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hyper::StatusCode;
use parking_lot::Mutex;
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::requests::Requests;
use swarmer_core::proxy::site::Site;
use swarmer_core::proxy::traffic::ClientErrors;
use swarmer_runtime::task::clock;

use crate::access_log::LogEntry;

/// A request that has waited this long for its response is counted as unanswered.
pub(crate) const STALL: Duration = Duration::from_secs(5);
/// The number of clients whose errors one sample tells apart.
const MAX_CLIENTS: usize = 8;

/// The requests for one site since the counters were last taken.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) service: String,
    /// By the first digit of the status.
    pub(crate) responses: [u64; 5],
    /// The 5xx responses, except those to the requests of a deploy.
    pub(crate) errors: u64,
    pub(crate) clients: BTreeMap<u16, ClientErrors>,
    pub(crate) unanswered: u64,
    /// The responses to requests that had been counted as unanswered.
    pub(crate) late: u64,
    /// The route of a request that has failed.
    pub(crate) place: Option<Place>,
    /// The visitors' requests that have ended, by route.
    pub(crate) routes: Vec<(Place, Requests)>,
}

/// By site ID.
#[derive(Default)]
pub(crate) struct Counters(Mutex<BTreeMap<String, Sample>>);

impl Counters {
    fn update(&self, site: &Site, change: impl FnOnce(&mut Sample)) {
        let mut all = self.0.lock();
        match all.get_mut(&site.id) {
            Some(sample) => change(sample),
            None => change(all.entry(site.id.clone()).or_insert(Sample {
                service: site.name.clone(),
                ..Sample::default()
            })),
        }
    }

    pub(crate) fn take(&self) -> BTreeMap<String, Sample> {
        std::mem::take(&mut self.0.lock())
    }

    pub(crate) fn begin<'r>(
        &'r self,
        site: &'r Site,
        place: &'r Place,
        entry: &'r LogEntry,
    ) -> CountedRequest<'r> {
        CountedRequest {
            counters: self,
            site,
            place,
            entry,
            is_counted: AtomicBool::new(false),
            begun: Some(clock::now()),
        }
    }
}

/// A request in progress. It is dropped without a response when its client gives up.
pub(crate) struct CountedRequest<'r> {
    counters: &'r Counters,
    site: &'r Site,
    place: &'r Place,
    entry: &'r LogEntry,
    is_counted: AtomicBool,
    /// `None` once the request has been answered.
    begun: Option<Instant>,
}

impl CountedRequest<'_> {
    /// Counts the request as unanswered, unless it has been counted already.
    pub(crate) fn stalled(&self) {
        if self.is_counted.load(Ordering::Relaxed) || self.entry.is_check() {
            return;
        }
        self.is_counted.store(true, Ordering::Relaxed);
        self.counters.update(self.site, |sample| {
            sample.unanswered += 1;
            sample.place.get_or_insert_with(|| self.place.clone());
        });
    }

    /// How long a visitor has waited. `None` for the request of a deploy, and when it is called again.
    fn finish(&mut self) -> Option<Duration> {
        let begun = self.begun.take()?;
        if self.entry.is_check() {
            return None;
        }
        Some(clock::now() - begun)
    }

    pub(crate) fn answered(mut self, status: StatusCode, client: IpAddr) {
        let is_late = std::mem::replace(self.is_counted.get_mut(), true);
        let class = usize::from(status.as_u16() / 100).saturating_sub(1);
        let took = self.finish();
        let is_error = status.is_server_error() && took.is_some();
        let error = is_error.then(|| (short_hash(client), short_hash(self.entry.request())));
        self.counters.update(self.site, |sample| {
            if let Some(count) = sample.responses.get_mut(class) {
                *count += 1;
            }
            sample.late += u64::from(is_late);
            if let Some(took) = took {
                sample.record(self.place, took, is_error);
            }
            if let Some((client, request)) = error {
                sample.add_error(client, request);
                sample.place.get_or_insert_with(|| self.place.clone());
            }
        });
    }
}

impl Drop for CountedRequest<'_> {
    fn drop(&mut self) {
        self.stalled();
        if let Some(took) = self.finish() {
            self.counters
                .update(self.site, |sample| sample.record(self.place, took, false));
        }
    }
}

impl Sample {
    fn record(&mut self, place: &Place, took: Duration, is_error: bool) {
        match self.routes.iter_mut().find(|(known, _)| known == place) {
            Some((_, requests)) => requests.record(took, is_error),
            None => {
                let mut requests = Requests::default();
                requests.record(took, is_error);
                self.routes.push((place.clone(), requests));
            }
        }
    }

    fn add_error(&mut self, client: u16, request: u16) {
        self.errors += 1;
        if self.clients.len() < MAX_CLIENTS || self.clients.contains_key(&client) {
            self.clients.entry(client).or_default().add(ClientErrors {
                count: 1,
                repeated: Some(request),
            });
        }
    }

    pub(crate) fn successes(&self) -> u64 {
        let [informational, ok, _, client_errors, _] = self.responses;
        informational + ok + client_errors
    }

    pub(crate) fn redirects(&self) -> u64 {
        let [_, _, redirects, ..] = self.responses;
        redirects
    }
}

/// The hash is the same on all nodes, and is too short to reveal an address or a path.
fn short_hash(value: impl Hash) -> u16 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    let [low, high, ..] = hasher.finish().to_le_bytes();
    u16::from_le_bytes([low, high])
}
