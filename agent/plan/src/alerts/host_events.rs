//! Turns the nodes' reports into events about boots and about the floating IP address.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::event_code::{FLOATING_IP_MOVED, HOST_BOOTED};
use swarmer_core::model::{ClusterStatus, Fact, NewEvent, Subject, UnixMillis, list};

use crate::health::floating_ip::holders;

/// Reported by a node whose agent has run in an earlier boot of its host.
pub const HOST_BOOT: Fact<Boot> = Fact::json("host_boot");
/// After a move, the reports of the old and the new holder overlap for less than this.
const OVERLAP: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boot {
    pub time: UnixMillis,
    /// The agent was stopped before the previous boot ended.
    pub was_shut_down: bool,
}

/// What the events have said so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HostEvents {
    /// The time of each node's last boot.
    boots: BTreeMap<String, UnixMillis>,
    holders: BTreeMap<Ipv4Addr, Vec<String>>,
    /// Since when several servers have reported that they hold an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    held_twice: Option<UnixMillis>,
}

impl HostEvents {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the events that are due.
    pub(super) fn observe(&mut self, status: &ClusterStatus) -> Vec<NewEvent> {
        let mut events = Vec::new();
        self.boots
            .retain(|name, _| status.member_named(name).is_some());
        for member in &status.members {
            let name = &member.name;
            if let Some(boot) = member.fact(HOST_BOOT)
                && self.boots.insert(name.clone(), boot.time) != Some(boot.time)
            {
                let seen = if boot.was_shut_down {
                    "it was shut down cleanly"
                } else {
                    "it was not shut down: it has lost power, or crashed"
                };
                let event = NewEvent::new(
                    Subject::Node(name.clone()),
                    format!("{name} has booted"),
                    seen,
                );
                events.push(event.with_code(HOST_BOOTED, Some(boot.time.min(status.time))));
            }
        }
        let all = holders(status);
        let is_held_twice = all.values().any(|holders| holders.names.len() > 1);
        self.held_twice = is_held_twice.then(|| self.held_twice.unwrap_or(status.time));
        let began = self.held_twice.unwrap_or(status.time);
        for (address, holders) in all {
            let now = holders.names;
            let before = self.holders.entry(address).or_default();
            if now.is_empty() || *before == now || now.len() > 1 && status.time < began + OVERLAP {
                continue;
            }
            let what = match (&before[..], &now[..]) {
                ([from], [to]) => format!("moved from {from} to {to}"),
                _ => format!("is held by {}", list(&now)),
            };
            let event = NewEvent::new(
                Subject::Cluster,
                format!("the floating IP address {address} {what}"),
                "",
            );
            events.push(event.with_code(FLOATING_IP_MOVED, Some(began)));
            *before = now.into_iter().map(str::to_owned).collect();
        }
        events
    }
}
