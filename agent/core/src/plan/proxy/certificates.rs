//! The stored TLS certificates of the proxy. Decides which host names need a certificate, when a certificate is
//! issued or renewed, and when a failed order is retried.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::sites::Site;
use crate::state::Record;

/// One record per host name.
pub const CERTIFICATES: Record<Certificate> = Record::new("entry/certificate/");
/// Before the address of an ACME directory: the sealed accounts at CAs.
pub const ACCOUNTS: &str = "entry/account/";
/// Before a token: what a CA is to be answered.
pub const CHALLENGES: &str = "entry/challenge/";
/// [`Certificate::by`] if an operator has put it there.
pub const BY_HAND: &str = "hand";
/// So long before the end of such a certificate (in seconds) the cluster begins to make its own.
const LAST_WEEK: u64 = 7 * DAY;
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
/// After so many seconds a name that has failed once, twice, … is tried again. Let's Encrypt allows 5
/// failures an hour for a name.
const AGAIN: [u64; 7] = [60, 300, 1200, HOUR, HOUR, 6 * HOUR, DAY];
/// So often an order goes on that a broken connection or a time-out has stopped.
const GO_ON: usize = 3;
/// For so long a certificate that nobody needs is kept after its end.
const KEPT: u64 = 30 * DAY;

/// What the cluster has for one name. Times are in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// Who signed it, as in the setting; or [`BY_HAND`].
    pub by: String,
    /// PEM, the name's own first; empty: there is none yet.
    pub chain: String,
    /// Sealed with the servers' data key, in base64.
    pub key: String,
    pub ends: u64,
    /// When to make the next one.
    pub renew: u64,
    /// How often the next one has failed since the last success, why, and when to try again.
    pub failures: usize,
    pub error: String,
    pub next: u64,
    /// The CA where it has failed. Another one is asked at once.
    pub failed_at: String,
    /// The address of the order that goes on, at which CA it is, and its sealed key.
    pub order: String,
    pub order_at: String,
    pub order_key: String,
}

impl Certificate {
    #[must_use]
    pub fn is_there(&self) -> bool {
        !self.chain.is_empty()
    }

    /// The record after a try at `ca` has failed. The old certificate stays, and so does the order if it
    /// `can_go_on`.
    #[must_use]
    pub fn failed(&self, why: String, ca: &str, now: u64, can_go_on: bool) -> Self {
        let failures = if self.failed_at == ca {
            self.failures
        } else {
            0
        };
        let pause = AGAIN.get(failures).copied().unwrap_or(DAY);
        // What serves must not end because its CA was away for a while.
        let pause = if self.ends > now {
            pause.min(HOUR)
        } else {
            pause
        };
        let mut next = Self {
            failures: failures + 1,
            error: why,
            next: now + pause,
            failed_at: ca.to_owned(),
            ..self.clone()
        };
        if !can_go_on || failures >= GO_ON {
            next.order.clear();
            next.order_at.clear();
            next.order_key.clear();
        }
        next
    }
}

/// Under which context the key of this name is sealed.
#[must_use]
pub fn key_context(name: &str) -> String {
    CERTIFICATES.named(name).key()
}

/// A third of its life before the end, as Let's Encrypt recommends.
#[must_use]
pub fn renewal(begins: u64, ends: u64) -> u64 {
    ends - ends.saturating_sub(begins) / 3
}

/// All names that need a certificate. Closed services have one, too: a browser must be able to read why.
#[must_use]
pub fn wanted(sites: &[Site]) -> BTreeSet<&str> {
    let names = sites.iter().flat_map(|site| {
        let hosts = site.places.iter().map(|place| place.host.as_str());
        hosts.chain(site.redirects.iter().map(String::as_str))
    });
    names.collect()
}

/// Whether a certificate for `name` holds for `host`.
#[must_use]
pub fn covers(name: &str, host: &str) -> bool {
    let below = || host.split_once('.').map(|(_, domain)| domain);
    name == host
        || name
            .strip_prefix("*.")
            .is_some_and(|domain| below() == Some(domain))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due {
    /// Make one for this name.
    Now(String),
    /// Nothing before this time.
    At(u64),
    Never,
}

/// Whether an operator's certificate serves `host` for a while, so that the cluster makes none.
#[must_use]
pub fn is_by_hand(certificates: &BTreeMap<String, Certificate>, host: &str, now: u64) -> bool {
    let mut all = certificates.iter();
    all.any(|(name, one)| one.by == BY_HAND && one.ends > now + LAST_WEEK && covers(name, host))
}

/// Whether an operator's certificate for another name, its wildcard, serves `name` for longer than its own,
/// which nobody renews then.
#[must_use]
pub fn is_replaced(certificates: &BTreeMap<String, Certificate>, name: &str) -> bool {
    let ends = certificates.get(name).map_or(0, |own| own.ends);
    let mut others = certificates.iter().filter(|(other, _)| *other != name);
    others.any(|(other, one)| one.by == BY_HAND && one.ends > ends && covers(other, name))
}

/// A certificate that nobody has needed for a long time.
#[must_use]
pub fn outdated<'c>(
    wanted: &BTreeSet<&str>,
    certificates: &'c BTreeMap<String, Certificate>,
    now: u64,
) -> Option<&'c str> {
    let is_old = |one: &Certificate| one.by != BY_HAND && one.ends.max(one.next) + KEPT < now;
    let mut all = certificates.iter();
    let old = all.find(|(name, one)| !wanted.contains(name.as_str()) && is_old(one));
    old.map(|(name, _)| name.as_str())
}

/// What to do next: one name at a time. New names come first, then the certificates that end soonest, and
/// last the names that have failed and have no certificate: nobody may use them any more.
#[must_use]
pub fn due(
    wanted: &BTreeSet<&str>,
    certificates: &BTreeMap<String, Certificate>,
    ca: &str,
    now: u64,
) -> Due {
    let due = |name: &str| {
        let known = certificates.get(name);
        let Some(known) = known else {
            return (0, (false, 0));
        };
        let is_of_ca = known.is_there() && known.by == ca;
        let renew = if is_of_ca { known.renew } else { 0 };
        let has_failed = known.failures > 0 && known.failed_at == ca;
        let again = if has_failed { known.next } else { 0 };
        (
            renew.max(again),
            (has_failed && known.ends <= now, known.ends),
        )
    };
    let names = wanted.iter();
    let names = names.filter(|name| !is_by_hand(certificates, name, now));
    let next = names.map(|name| (due(name), *name));
    let (ready, later): (Vec<_>, Vec<_>) = next.partition(|((at, _), _)| *at <= now);
    let first = ready
        .into_iter()
        .min_by_key(|((_, order), name)| (*order, *name));
    match (first, later.into_iter().map(|((at, _), _)| at).min()) {
        (Some((_, name)), _) => Due::Now(name.to_owned()),
        (None, Some(at)) => Due::At(at),
        (None, None) => Due::Never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(by: &str, renew: u64, ends: u64) -> Certificate {
        Certificate {
            by: by.to_owned(),
            chain: "pem".to_owned(),
            renew,
            ends,
            ..Certificate::default()
        }
    }

    #[test]
    fn names_without_a_certificate_come_first_then_those_that_end_soonest() {
        let wanted: BTreeSet<&str> = ["a.com", "b.com", "c.com"].into();
        let mut known = BTreeMap::new();
        known.insert("a.com".to_owned(), made("cluster", 50, 100));
        known.insert("b.com".to_owned(), made("cluster", 40, 90));
        assert_eq!(
            due(&wanted, &known, "cluster", 60),
            Due::Now("c.com".into())
        );
        known.insert("c.com".to_owned(), made("cluster", 80, 200));
        assert_eq!(
            due(&wanted, &known, "cluster", 60),
            Due::Now("b.com".into())
        );
        assert_eq!(due(&wanted, &known, "cluster", 30), Due::At(40));
        // Another CA was chosen.
        assert_eq!(
            due(&wanted, &known, "letsencrypt", 0),
            Due::Now("b.com".into())
        );
        assert_eq!(due(&BTreeSet::new(), &known, "cluster", 60), Due::Never);
    }

    fn known<const N: usize>(all: [(&str, Certificate); N]) -> BTreeMap<String, Certificate> {
        let all = all.into_iter();
        all.map(|(name, one)| (name.to_owned(), one)).collect()
    }

    #[test]
    fn names_that_fail_are_tried_less_and_less_up_to_once_a_day() {
        let wanted: BTreeSet<&str> = ["a.com"].into();
        let valid = made("le", 0, 99 * DAY);
        for (mut record, last) in [(Certificate::default(), DAY), (valid, HOUR)] {
            let (had, mut now) = (record.is_there(), 100);
            let sixth = last.min(6 * HOUR);
            for pause in [60, 300, 1200, HOUR, HOUR, sixth, last, last] {
                record = record.failed("no".to_owned(), "le", now, false);
                let known = known([("a.com", record.clone())]);
                assert_eq!(due(&wanted, &known, "le", now), Due::At(now + pause));
                assert_eq!(record.is_there(), had);
                now += pause;
            }
        }
    }

    #[test]
    fn dead_names_come_after_new_ones_and_renewals() {
        let wanted: BTreeSet<&str> = ["dead.com", "new.com", "old.com"].into();
        let dead = Certificate::default().failed("no".to_owned(), "le", 0, false);
        let mut known = known([("dead.com", dead), ("old.com", made("le", 50, 2000))]);
        assert_eq!(due(&wanted, &known, "le", 1000), Due::Now("new.com".into()));
        known.insert("new.com".to_owned(), made("le", 5000, 9000));
        assert_eq!(due(&wanted, &known, "le", 1000), Due::Now("old.com".into()));
        known.insert("old.com".to_owned(), made("le", 5000, 9000));
        assert_eq!(
            due(&wanted, &known, "le", 1000),
            Due::Now("dead.com".into())
        );
    }

    #[test]
    fn another_ca_does_not_wait_for_the_one_that_failed() {
        let wanted: BTreeSet<&str> = ["a.com"].into();
        let failed = Certificate {
            failures: 6,
            failed_at: "le".to_owned(),
            ..Certificate::default()
        };
        let failed = failed.failed("no".to_owned(), "le", 100, false);
        let all = known([("a.com", failed.clone())]);
        assert_eq!(due(&wanted, &all, "le", 100), Due::At(100 + DAY));
        assert_eq!(due(&wanted, &all, "cluster", 100), Due::Now("a.com".into()));
        let failed = failed.failed("no".to_owned(), "other", 100, false);
        assert_eq!((failed.failures, failed.next), (1, 160));
    }

    #[test]
    fn an_order_outlives_a_broken_connection_but_not_for_ever() {
        let mut record = Certificate {
            order: "https://ca/order/1".to_owned(),
            ..Certificate::default()
        };
        for _ in 0..GO_ON {
            record = record.failed("timed out".to_owned(), "le", 0, true);
            assert!(!record.order.is_empty());
        }
        let refused = record.failed("no".to_owned(), "le", 0, false);
        let again = record.failed("timed out".to_owned(), "le", 0, true);
        assert!(refused.order.is_empty() && again.order.is_empty());
    }

    #[test]
    fn a_wildcard_by_hand_takes_over_from_what_ends_earlier() {
        let mut all = known([
            ("*.a.com", made(BY_HAND, 0, 500)),
            ("shop.a.com", made("le", 0, 400)),
            ("blog.a.com", made("le", 0, 600)),
            ("b.com", made("le", 0, 100)),
        ]);
        let replaced = |all: &BTreeMap<String, Certificate>| {
            let names = all.keys().filter(|name| is_replaced(all, name));
            names.cloned().collect::<Vec<_>>()
        };
        assert_eq!(replaced(&all), ["shop.a.com"]);
        // The cluster has made another before the wildcard's end.
        all.insert("shop.a.com".to_owned(), made("le", 0, 900));
        assert!(replaced(&all).is_empty());
    }

    #[test]
    fn certificates_that_nobody_needs_are_forgotten_a_month_after_their_end() {
        let wanted: BTreeSet<&str> = ["used.com"].into();
        let all = known([
            ("hand.com", made(BY_HAND, 0, 100)),
            ("old.com", made("le", 0, 100)),
            ("used.com", made("le", 0, 100)),
        ]);
        assert_eq!(outdated(&wanted, &all, 100 + KEPT), None);
        assert_eq!(outdated(&wanted, &all, 101 + KEPT), Some("old.com"));
        let tried = made("le", 0, 100).failed("no".to_owned(), "le", DAY, false);
        let all = known([("old.com", tried)]);
        assert_eq!(outdated(&wanted, &all, 101 + KEPT), None);
    }

    #[test]
    fn what_an_operator_has_put_there_serves_until_its_last_week() {
        let wanted: BTreeSet<&str> = ["shop.a.com"].into();
        let known = [("*.a.com".to_owned(), made(BY_HAND, 0, 100 + LAST_WEEK))].into();
        assert_eq!(due(&wanted, &known, "le", 50), Due::Never);
        assert_eq!(
            due(&wanted, &known, "le", 100),
            Due::Now("shop.a.com".into())
        );
        assert!(covers("*.a.com", "b.a.com") && !covers("*.a.com", "a.com"));
        assert!(!covers("*.a.com", "c.b.a.com"));
        assert_eq!(renewal(0, 90), 60);
    }
}
