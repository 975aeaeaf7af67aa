//! The record of incidents, undelivered messages and delivery results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, UnixMillis};
use swarmer_core::state::{Record, State};

use super::deliveries::{DeliveryStatus, HEARTBEAT_NAME};
use super::incidents::{self, Incidents};
use super::message::{Kind, Message, incident_id, sentence};
use super::observation::Observation;
use super::outbox::Outbox;

pub const ALERTS: Record<Alerts> = Record::new("alerts/incidents");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Alerts {
    incidents: Incidents,
    pub outbox: Outbox,
    deliveries: BTreeMap<String, DeliveryStatus>,
    /// For each stack, the newest deploy that needs no further message.
    pub deploys: BTreeMap<String, u64>,
    /// When the last reported loss of the quorum ended.
    pub(super) quorum_restored: UnixMillis,
}

impl Alerts {
    /// Updates the incidents, and adds the messages that are due to the outbox.
    pub fn observe(&mut self, seen: &Observation) {
        let exists = |name: &String| seen.targets.contains_key(name);
        if seen.targets.is_empty() {
            self.incidents.clear();
        } else {
            let mut send = |message, targets| self.outbox.push(message, targets);
            incidents::update(&mut self.incidents, &mut send, seen);
        }
        if !seen.is_muted {
            for (begun, finding) in seen.deploys.values().flat_map(|ended| &ended.failed) {
                let id = incident_id(&seen.cluster, &finding.subject.to_string(), *begun);
                let message = Message::new(Kind::Event, &id, &seen.cluster, finding, seen.now);
                self.outbox
                    .push(message, seen.targets.keys().cloned().collect());
            }
        }
        let deploys = seen.deploys.iter();
        self.deploys = deploys
            .map(|(stack, ended)| (stack.clone(), ended.newest))
            .collect();
        self.outbox.retain_targets(exists);
        self.deliveries
            .retain(|name, _| exists(name) || (seen.has_heartbeat && name == HEARTBEAT_NAME));
    }

    /// Whether nothing is left of earlier targets, and the heartbeat does not fail.
    pub fn is_idle(&self) -> bool {
        let mut deliveries = self.deliveries.iter();
        self.incidents.is_empty()
            && self.outbox == Outbox::default()
            && self.deploys.is_empty()
            && deliveries.all(|(name, status)| name == HEARTBEAT_NAME && status.error.is_none())
    }

    /// Records that the target has accepted the message with this ID, or a heartbeat.
    pub fn delivered(&mut self, target: &str, id: Option<&str>, now: UnixMillis) {
        if let Some(id) = id {
            self.outbox.remove(target, id);
        }
        let status = DeliveryStatus {
            delivered: Some(now),
            ..DeliveryStatus::default()
        };
        self.deliveries.insert(target.to_owned(), status);
    }

    pub fn failed(&mut self, target: &str, error: &str, now: UnixMillis) {
        let status = self.deliveries.entry(target.to_owned()).or_default();
        status.failing_since.get_or_insert(now);
        status.error = Some(sentence(error));
    }

    /// The findings about the targets that keep failing.
    pub fn findings(&self, now: UnixMillis) -> Vec<Finding> {
        let all = self.deliveries.iter();
        all.filter_map(|(name, status)| status.finding(name, now))
            .collect()
    }
}

pub fn delivery_status(state: &State, target: &str) -> DeliveryStatus {
    let alerts = state.get(ALERTS).unwrap_or_default();
    DeliveryStatus {
        waiting: alerts.outbox.waiting_for(target).count(),
        ..alerts.deliveries.get(target).cloned().unwrap_or_default()
    }
}
