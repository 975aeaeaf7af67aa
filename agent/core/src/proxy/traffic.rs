//! What one node's proxy reports about the recent requests for each site. A server adds up the reports of all nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::UnixMillis;

/// By site ID. A site without recent requests is left out.
pub type TrafficBySite = BTreeMap<String, Traffic>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    pub service: String,
    /// The responses with a status below 500, except redirects.
    pub successes: u64,
    /// The responses with a 3xx status. They may lead to the page that fails, so they count as successes only while
    /// the check does not fail.
    pub redirects: u64,
    /// The responses with a 5xx status, from the service or from the proxy.
    pub errors: u64,
    /// The requests that have been waiting for some seconds, and those whose clients have given up. They may be long
    /// polls, so they count as failures only while the check fails.
    pub unanswered: u64,
    /// The errors of the first few clients, by a short hash of the client's address.
    pub clients: BTreeMap<u16, ClientErrors>,
    /// Bit N is set if there was an error in the Nth most recent sample.
    pub samples_with_errors: u8,
    /// The host name and path prefix of a failed request.
    pub route: String,
    /// Since when most requests have failed on this node.
    pub failing_since: Option<UnixMillis>,
    pub check: Check,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientErrors {
    pub count: u64,
    /// A hash of the method and path, if they were the same in all failed requests.
    pub repeated: Option<u16>,
}

/// The result of the requests that the proxy itself sends to a route after requests have failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// The route was not checked, or has too few results.
    #[default]
    Pending,
    Passed,
    /// The check is turned off, or its status is 3xx or 4xx, as it is for an API without a front page.
    Inconclusive,
    /// The check failed with this 5xx status, or with a timeout (`None`).
    Failed(Option<u16>),
}

impl Check {
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

impl ClientErrors {
    pub fn add(&mut self, other: Self) {
        if self.count == 0 {
            self.repeated = other.repeated;
        }
        self.repeated = self.repeated.filter(|_| self.repeated == other.repeated);
        self.count = self.count.saturating_add(other.count);
    }
}

impl Traffic {
    /// Adds the traffic of another sample or of another node.
    pub fn add(&mut self, other: &Self) {
        self.successes = self.successes.saturating_add(other.successes);
        self.redirects = self.redirects.saturating_add(other.redirects);
        self.errors = self.errors.saturating_add(other.errors);
        self.unanswered = self.unanswered.saturating_add(other.unanswered);
        self.samples_with_errors |= other.samples_with_errors;
        for (client, errors) in &other.clients {
            self.clients.entry(*client).or_default().add(*errors);
        }
        let since = self.failing_since.into_iter().chain(other.failing_since);
        self.failing_since = since.min();
        if self.check == Check::Pending || other.check.has_failed() {
            self.check = other.check;
        }
        if self.route.is_empty() || other.check.has_failed() {
            self.route.clone_from(&other.route);
        }
        if self.service.is_empty() {
            self.service.clone_from(&other.service);
        }
    }
}
