//! The alert about a lost quorum. Nothing can be stored in Raft then, so each remaining server sends it by itself,
//! keeps it on its own disk, and adds its resolution to the outbox when there is a leader again (A2).

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{
    ClusterStatus, Finding, FindingCode, FindingSubject, UnixMillis, duration,
};
use swarmer_core::state::State;
use swarmer_core::state::epoch::epoch_of;

use super::message::{Kind, Message, incident_id};
use super::records::Alerts;
use crate::health::slow_servers::explain_no_leader;

/// A server reports the loss when it has had no leader for this long.
pub const QUORUM_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumLoss {
    pub message: Message,
    /// The targets that have accepted the message.
    pub delivered: BTreeSet<String>,
    /// When the previous loss ended.
    previous: UnixMillis,
}

impl QuorumLoss {
    /// `status` is this server's own, without a leader. The ID depends only on what has not changed since the
    /// previous loss, so that servers whose copies of the state differ in the last writes agree on it.
    pub fn new(state: &State, alerts: &Alerts, status: &ClusterStatus, lasted: Duration) -> Self {
        let cluster = format!("{}:{}", status.stack, status.dc);
        let cluster_id = status.cluster.as_deref().unwrap_or_default();
        let servers = status.servers();
        let servers: BTreeSet<String> = servers.map(|server| server.id.to_string()).collect();
        let servers = Vec::from_iter(servers).join(",");
        let key = format!("quorum/{}/{servers}", epoch_of(state));
        let id = incident_id(cluster_id, &key, alerts.quorum_restored);
        let mut alert = Finding::fails(FindingCode::QuorumLost, FindingSubject::Cluster, "has lost its quorum")
            .since(lasted)
            .evidence(explain_no_leader(status).unwrap_or_else(|| format!(
                "Server {0} has no leader. Either most servers are down, or {0} is cut off from them.",
                status.node
            )));
        if let Some(finding) = status.findings.first() {
            alert = alert.cost(&finding.cost).next(&finding.next);
        }
        Self {
            message: Message::new(Kind::Firing, &id, &cluster, &alert, status.time),
            delivered: BTreeSet::new(),
            previous: alerts.quorum_restored,
        }
    }

    /// Adds the resolution to the outbox, unless another server has done so. A target that has not accepted the
    /// alert gets it first.
    pub fn resolve(&self, alerts: &mut Alerts, targets: &BTreeSet<String>, now: UnixMillis) {
        let firing = &self.message;
        if alerts.quorum_restored != self.previous && alerts.quorum_restored >= firing.began {
            return;
        }
        alerts.quorum_restored = now
            .max(firing.began)
            .max(alerts.quorum_restored + Duration::from_millis(1));
        let missed = targets.difference(&self.delivered).cloned();
        alerts.outbox.push(firing.clone(), missed.collect());
        let lasted = now - firing.began;
        let evidence = format!(
            "The cluster has a leader again, after {}.",
            duration::age(lasted)
        );
        let alert = Finding::fails(firing.code.clone(), &firing.subject, &firing.problem)
            .since(lasted)
            .evidence(evidence);
        let message = Message::new(
            Kind::Resolved,
            &firing.incident,
            &firing.cluster,
            &alert,
            now,
        );
        alerts.outbox.push(message, targets.clone());
    }
}
