//! The recent requests for one site on this node, and the results of the proxy's own checks of that site.

use std::cmp::Reverse;
use std::collections::VecDeque;

use swarmer_core::model::UnixMillis;
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::traffic::{Check, Traffic};

use crate::metrics::Sample;

/// The number of samples in the window, and of check results that are remembered.
pub(crate) const LENGTH: usize = 6;
/// The check has failed if this many of the remembered results are failures. They need not be consecutive, because a
/// site that fails most requests may still answer some.
const FAILED_CHECKS: usize = 2;
/// A site has recovered after this many samples without a failure, and this many checks that did not fail.
const RECOVERY: usize = 2;
/// A report has only the clients with the most errors.
const REPORTED_CLIENTS: usize = 3;

#[derive(Default)]
pub(crate) struct TrafficWindow {
    /// The newest sample is first.
    samples: VecDeque<Sample>,
    /// The failures that have left the window while the check failed. They let the few requests of a quiet site add
    /// up, and keep a site failing after its visitors have given up.
    earlier: Sample,
    /// The newest result is first.
    checks: VecDeque<Check>,
    place: Option<Place>,
    failing_since: Option<UnixMillis>,
}

/// Returns the failures and the successes.
fn outcomes<'s>(samples: impl IntoIterator<Item = &'s Sample> + Clone) -> (u64, u64) {
    let sum = |count: fn(&Sample) -> u64| samples.clone().into_iter().map(count).sum::<u64>();
    let waiting = sum(|sample| sample.unanswered).saturating_sub(sum(|sample| sample.late));
    (
        sum(|sample| sample.errors) + waiting,
        sum(Sample::successes),
    )
}

fn mostly_fail<'s>(samples: impl IntoIterator<Item = &'s Sample> + Clone) -> bool {
    let (failures, successes) = outcomes(samples);
    failures > successes
}

impl TrafficWindow {
    fn all(&self) -> impl Iterator<Item = &Sample> + Clone {
        self.samples.iter().chain([&self.earlier])
    }

    pub(crate) fn add(&mut self, mut sample: Sample, now: UnixMillis) {
        // The route that fails its check stays the one that is checked.
        if let Some(place) = sample.place.take()
            && !self.check().has_failed()
        {
            self.place = Some(place);
        }
        self.samples.push_front(sample);
        if self.samples.len() > LENGTH
            && let Some(oldest) = self.samples.pop_back()
        {
            self.earlier.errors += oldest.errors;
            self.earlier.unanswered += oldest.unanswered;
            self.earlier.late += oldest.late;
        }
        let (failures, successes) = outcomes(&self.samples);
        if successes > failures || !self.check().has_failed() {
            self.earlier = Sample::default();
        }
        if self.has_recovered() {
            self.samples.truncate(RECOVERY);
            self.earlier = Sample::default();
            self.checks.clear();
        }
        // The newest sample starts the check before the successes of a busy site have left the window.
        if mostly_fail(self.all()) || mostly_fail(self.samples.front()) {
            self.failing_since.get_or_insert(now);
        } else {
            self.failing_since = None;
        }
        if !self.is_suspect() {
            self.checks.clear();
        }
    }

    /// A single error starts the checks, because it may come from the start page of a site that is mostly an API.
    fn is_suspect(&self) -> bool {
        self.failing_since.is_some()
            || self.samples.iter().any(|sample| sample.errors > 0)
            || matches!(self.check(), Check::Failed(Some(_)))
    }

    fn has_recovered(&self) -> bool {
        let mut checks = self.checks.iter().take(RECOVERY);
        self.check().has_failed()
            && checks.all(|check| !check.has_failed())
            && outcomes(self.samples.iter().take(RECOVERY)).0 == 0
    }

    /// The route that should be checked now.
    pub(crate) fn suspect(&self) -> Option<&Place> {
        self.place.as_ref().filter(|_| self.is_suspect())
    }

    pub(crate) fn add_check(&mut self, result: Check) {
        self.checks.push_front(result);
        self.checks.truncate(LENGTH);
    }

    fn check(&self) -> Check {
        let failures = || self.checks.iter().filter(|check| check.has_failed());
        let result = if failures().count() >= FAILED_CHECKS {
            failures().next()
        } else {
            self.checks.iter().find(|check| !check.has_failed())
        };
        result.copied().unwrap_or_default()
    }

    /// `None` if there were no recent requests.
    pub(crate) fn traffic(&self, service: &str) -> Option<Traffic> {
        let (failures, successes) = outcomes(self.all());
        let errors = self.all().map(|sample| sample.errors).sum();
        let has_failures = failures > 0 || self.check().has_failed();
        let place = self.place.as_ref().filter(|_| has_failures);
        let mut traffic = Traffic {
            service: service.to_owned(),
            successes,
            redirects: self.samples.iter().map(Sample::redirects).sum(),
            errors,
            unanswered: failures - errors,
            route: place.map_or_default(Place::to_string),
            failing_since: self.failing_since,
            check: self.check(),
            ..Traffic::default()
        };
        for (age, sample) in self.samples.iter().enumerate() {
            traffic.samples_with_errors |= u8::from(sample.errors > 0) << age;
            for (client, errors) in &sample.clients {
                traffic.clients.entry(*client).or_default().add(*errors);
            }
        }
        let mut clients = Vec::from_iter(std::mem::take(&mut traffic.clients));
        clients.sort_by_key(|(_, errors)| Reverse(errors.count));
        traffic.clients = clients.into_iter().take(REPORTED_CLIENTS).collect();
        (has_failures || successes + traffic.redirects > 0).then_some(traffic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILED: Check = Check::Failed(Some(500));

    /// Adds `count` samples with these successes, errors and unanswered requests, and checks as the proxy does.
    fn run(window: &mut TrafficWindow, count: usize, requests: [u64; 3], check: Check) -> Traffic {
        let [successes, errors, unanswered] = requests;
        for _ in 0..count {
            let sample = Sample {
                responses: [0, successes, 0, 0, errors],
                errors,
                unanswered,
                place: Place::parse("a.test").ok(),
                ..Sample::default()
            };
            window.add(sample, UnixMillis(7));
            if window.suspect().is_some() {
                window.add_check(check);
            }
        }
        window.traffic("web").unwrap_or_default()
    }

    #[test]
    fn a_site_without_errors_is_checked_only_while_most_requests_fail() {
        let window = &mut TrafficWindow::default();
        assert_eq!(run(window, 9, [9, 0, 1], FAILED).check, Check::Pending);
        assert_eq!(run(window, 1, [0, 0, 5], FAILED).check, Check::Pending);
        assert_eq!(run(window, 1, [0, 0, 5], FAILED).check, FAILED);
        assert_eq!(run(window, 1, [9, 0, 0], FAILED).failing_since, None);
    }

    #[test]
    fn one_error_starts_the_checks_and_they_go_on_until_they_pass() {
        let window = &mut TrafficWindow::default();
        run(window, 1, [9, 1, 0], FAILED);
        let busy = run(window, 100, [9, 0, 0], FAILED);
        assert_eq!((busy.check, busy.failing_since), (FAILED, None));
        run(window, 4, [9, 0, 0], Check::Passed);
        assert!(window.suspect().is_none());
    }

    #[test]
    fn failures_outlast_the_traffic_until_the_check_passes() {
        let window = &mut TrafficWindow::default();
        run(window, 2, [0, 3, 1], FAILED);
        let idle = run(window, 100, [0; 3], FAILED);
        assert_eq!((idle.errors, idle.unanswered, idle.check), (6, 2, FAILED));
        assert_eq!(idle.failing_since, Some(UnixMillis(7)));
        assert_eq!(run(window, 1, [0, 1, 0], FAILED).errors, 7);
        assert_eq!(run(window, 3, [0; 3], Check::Passed), Traffic::default());
    }

    #[test]
    fn failures_expire_if_the_check_passes_or_most_requests_succeed() {
        let window = &mut TrafficWindow::default();
        let recent = run(window, 20, [0, 5, 0], Check::Passed);
        assert_eq!((recent.errors, recent.samples_with_errors), (30, 0b11_1111));
        assert_eq!(run(window, 6, [0; 3], Check::Passed), Traffic::default());
        run(window, 100, [0, 5, 0], FAILED);
        let working = run(window, 4, [5, 0, 0], FAILED);
        assert_eq!((working.errors, working.failing_since), (10, None));
    }

    #[test]
    fn a_slow_request_that_is_answered_is_no_failure() {
        let slow = Sample {
            responses: [0, 5, 0, 0, 0],
            unanswered: 5,
            late: 5,
            ..Sample::default()
        };
        assert_eq!(outcomes([&slow]), (0, 5));
    }
}
