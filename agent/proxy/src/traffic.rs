//! Samples the request counters, checks the routes whose requests fail, and reports both to the agent.
//!
//! The counters alone cannot tell an outage that one visitor sees from a client that repeats a bad request. The check
//! can. It goes to the service's tasks as a visitor's request does, but skips the proxy's access checks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hyper::Request;
use hyper::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use hyper::http::request::Parts;
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::protocol::Answers;
use swarmer_core::proxy::requests::RequestsByRoute;
use swarmer_core::proxy::routes::Route;
use swarmer_core::proxy::site::Site;
use swarmer_core::proxy::traffic::{Check, TrafficBySite};
use swarmer_runtime::task::clock;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::access_log::CHECK_AGENT;
use crate::routing_table::Shared;
use crate::traffic_window::{LENGTH, TrafficWindow};
use crate::web::Web;
use crate::{headers, path};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REDIRECTS: usize = 3;
/// So many samples of the requests wait for an agent that is away.
const MAX_UNSENT: usize = 60;

#[derive(Default)]
pub(crate) struct Monitor {
    totals: Answers,
    /// By site ID.
    pub(crate) windows: BTreeMap<String, TrafficWindow>,
    samples: usize,
}

impl Monitor {
    pub(crate) async fn run(web: Arc<Web>) {
        let mut this = Self::default();
        let mut checks = FuturesUnordered::new();
        let mut ticks = interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    for (site, place) in this.sample(&web.shared) {
                        let web = &web;
                        checks.push(async move { (check(web, &site, &place).await, site.id) });
                    }
                }
                Some((result, site)) = checks.next() => {
                    if let Some(window) = this.windows.get_mut(&site) {
                        window.add_check(result);
                    }
                }
            }
        }
    }

    /// Takes and reports a sample. Returns the routes to check.
    pub(crate) fn sample(&mut self, shared: &Shared) -> Vec<(Site, Place)> {
        let mut samples = shared.counters.take();
        let view = shared.now();
        let mut requests = RequestsByRoute::new();
        for sample in samples.values_mut() {
            for (place, counted) in sample.routes.drain(..) {
                let routes = requests.entry(sample.service.clone()).or_default();
                routes.insert(place.to_string(), counted);
            }
            let totals = self.totals.entry(sample.service.clone()).or_default();
            for (total, count) in totals.iter_mut().zip(sample.responses) {
                *total += count;
            }
        }
        let mut before = std::mem::take(&mut self.windows);
        let mut traffic = TrafficBySite::new();
        let mut suspects = Vec::new();
        // Requests for a stopped service are expected to fail, and a closed one has a finding of its own.
        let sites = view.sites().iter();
        for site in sites.filter(|site| !site.stopped && !site.closed) {
            let mut window = before.remove(&site.id).unwrap_or_default();
            let sample = samples.remove(&site.id).unwrap_or_default();
            window.add(sample, clock::unix_millis());
            match window.suspect() {
                Some(place) if !site.places.contains(place) => continue,
                Some(place) => suspects.push((site.clone(), place.clone())),
                None => {}
            }
            if let Some(recent) = window.traffic(&site.name) {
                traffic.insert(site.id.clone(), recent);
                self.windows.insert(site.id.clone(), window);
            }
        }
        self.samples = self.samples.saturating_add(1);
        let traffic = (self.samples > LENGTH).then_some(traffic);
        shared.said.send_if_modified(|report| {
            let is_new =
                report.answers != self.totals || report.traffic != traffic || !requests.is_empty();
            if !requests.is_empty() {
                report
                    .requests
                    .drain(..report.requests.len().saturating_sub(MAX_UNSENT - 1));
                report.requests.push((clock::unix_millis().0, requests));
            }
            report.answers = self.totals.clone();
            report.traffic = traffic;
            is_new
        });
        suspects
    }
}

pub(crate) async fn check(web: &Web, site: &Site, place: &Place) -> Check {
    let mut routes = Route::of(site).into_iter();
    let Some(route) = routes.find(|route| route.id() == place.to_string()) else {
        return Check::Inconclusive;
    };
    let final_status = async {
        let mut path = route.path.clone();
        for _ in 0..=MAX_REDIRECTS {
            let request = check_request(site, place, &route.host(), &path)?;
            let reply = web.forwarder.get(site, request.uri, request.headers).await;
            let status = reply.status().as_u16();
            let location = reply.headers().get(LOCATION);
            match location.and_then(|to| route.follow(status, to.to_str().ok()?)) {
                Some(next) => path = next,
                None => return Some(status),
            }
        }
        None
    };
    match timeout(CHECK_TIMEOUT, Box::pin(final_status)).await {
        Ok(Some(status @ 500..)) => Check::Failed(Some(status)),
        Ok(Some(..300)) => Check::Passed,
        Ok(_) => Check::Inconclusive,
        Err(_) => Check::Failed(None),
    }
}

fn check_request(site: &Site, place: &Place, host: &str, path: &str) -> Option<Parts> {
    let request = Request::get(path)
        .header(HOST, host)
        .header(ACCEPT, "*/*")
        .header(USER_AGENT, CHECK_AGENT);
    let (mut parts, ()) = request.body(()).ok()?.into_parts();
    headers::for_task(&mut parts, host, Ipv4Addr::LOCALHOST.into());
    if site.strip_prefixes.contains(&place.path) {
        path::strip_prefix(&mut parts, &place.path)?;
    }
    Some(parts)
}
