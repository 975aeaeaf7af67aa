//! Decides from measured round trips and fsyncs whether servers are slow, and reports those that are.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::duration::millis;
use swarmer_core::model::{ClusterStatus, Finding, FindingCode, FindingSubject, SlowServers};

/// The default timeouts allow for a round trip of 250 ms and an fsync of 500 ms. The warning comes a little earlier.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(200);
const SLOW_FSYNC: Duration = Duration::from_millis(400);
/// A warning needs this many slow samples in a row.
const SAMPLES: usize = 3;

pub(super) const ADVICE: &str = "Reduce the load on the servers, or give them faster disks or a faster network. If you cannot, raise `timing.multiplier` in the swarmer.yaml of each node, and restart its agent.";

/// How long an operation takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    pub latest: Duration,
    /// The shortest of the recent samples, which a single delay does not change.
    pub lasting: Duration,
}

/// The recent durations of an operation.
#[derive(Clone, Debug, Default)]
pub struct Samples(VecDeque<Duration>);

impl Samples {
    pub fn add(&mut self, sample: Duration) {
        self.0.truncate(SAMPLES - 1);
        self.0.push_front(sample);
    }

    pub fn latency(&self) -> Latency {
        let recent = (0..SAMPLES).map(|age| self.0.get(age).copied().unwrap_or_default());
        Latency {
            latest: self.0.front().copied().unwrap_or_default(),
            lasting: recent.min().unwrap_or_default(),
        }
    }
}

/// What one node knows about a server that answers.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServerLatency {
    pub round_trip: Latency,
    pub fsync: Latency,
}

/// What one node has measured.
#[derive(Debug)]
pub struct Measurement {
    pub node: String,
    /// The servers that answer, by name. A server includes itself.
    pub servers: BTreeMap<String, ServerLatency>,
    pub has_quorum: bool,
    pub has_leader: bool,
}

impl Measurement {
    /// Returns `None` if no server is slow. Without a leader, one slow sample is enough to explain the outage.
    pub fn slow_servers(&self, multiplier: u32) -> Option<SlowServers> {
        let above = |limit: Duration, latency_of: fn(&ServerLatency) -> Latency| {
            let figures = self.servers.iter().filter_map(|(name, server)| {
                let Latency { latest, lasting } = latency_of(server);
                let figure = if self.has_leader { lasting } else { latest };
                (figure >= limit * multiplier).then(|| (name.clone(), millis(figure)))
            });
            figures.collect()
        };
        let slow = SlowServers {
            measured_by: self.node.clone(),
            round_trips: above(SLOW_ROUND_TRIP, |server| server.round_trip),
            fsyncs: above(SLOW_FSYNC, |server| server.fsync),
            has_quorum: self.has_quorum,
        };
        (!slow.round_trips.is_empty() || !slow.fsyncs.is_empty()).then_some(slow)
    }
}

pub(super) fn finding(status: &ClusterStatus) -> Option<Finding> {
    let slow = status.slow_servers.as_ref()?;
    let finding = Finding::warns(
        FindingCode::ServersSlow,
        FindingSubject::Cluster,
        "has slow servers",
    )
    .evidence(figures(slow))
    .cost("Writes are slow. If the delays grow, nodes count as unreachable, and writes fail.")
    .next(ADVICE);
    Some(finding)
}

/// Explains a missing leader, if slow servers and not lost ones are the cause.
pub fn explain_no_leader(status: &ClusterStatus) -> Option<String> {
    let slow = status.slow_servers.as_ref()?;
    let figures = figures(slow);
    slow.has_quorum
        .then(|| format!("A majority of the servers is reachable, but slow. {figures}"))
}

fn figures(slow: &SlowServers) -> String {
    let from = &slow.measured_by;
    let round_trips = slow
        .round_trips
        .iter()
        .map(|(server, millis)| format!("A round trip from {from} to {server} takes {millis} ms."));
    let fsyncs = slow
        .fsyncs
        .iter()
        .map(|(server, millis)| format!("An fsync on {server} takes {millis} ms."));
    Vec::from_iter(round_trips.chain(fsyncs)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::findings;

    fn latency(samples: &[u64]) -> Latency {
        let mut recent = Samples::default();
        for sample in samples {
            recent.add(Duration::from_millis(*sample));
        }
        recent.latency()
    }

    /// In milliseconds.
    type Times = &'static [u64];

    fn measured(round_trips: Times, fsyncs: Times, has_leader: bool) -> Measurement {
        let server = ServerLatency {
            round_trip: latency(round_trips),
            fsync: latency(fsyncs),
        };
        Measurement {
            node: "s1".into(),
            servers: BTreeMap::from([("s2".into(), server)]),
            has_quorum: true,
            has_leader,
        }
    }

    #[test]
    fn only_a_lasting_delay_warns_while_there_is_a_leader() {
        let far = "A round trip from s1 to s2 takes 250 ms.";
        let disk = "An fsync on s2 takes 500 ms.";
        let rows: [(Times, Times, bool, u32, &str); 8] = [
            (&[150, 150, 150], &[300, 300, 300], true, 1, ""),
            (&[1, 260, 250, 270], &[], true, 1, far),
            (&[], &[500, 900, 700], true, 1, disk),
            (&[250, 250, 250], &[500, 500, 500], true, 2, ""),
            (&[1, 3000, 3000], &[9000], true, 1, ""),
            (&[250, 250, 250, 1], &[], true, 1, ""),
            (&[1, 1, 250], &[], false, 1, far),
            (&[1], &[500], false, 1, disk),
        ];
        for (round_trips, fsyncs, has_leader, multiplier, wanted) in rows {
            let slow = measured(round_trips, fsyncs, has_leader).slow_servers(multiplier);
            let found = slow.as_ref().map_or_default(figures);
            assert_eq!(found, wanted, "{round_trips:?} {fsyncs:?}");
        }
    }

    #[test]
    fn a_recovery_is_advised_only_if_the_servers_are_unreachable() {
        for has_quorum in [true, false] {
            let measurement = Measurement {
                has_quorum,
                ..measured(&[1200], &[], false)
            };
            let status = ClusterStatus {
                cluster: Some("id".into()),
                slow_servers: measurement.slow_servers(1),
                ..ClusterStatus::default()
            };
            let finding = findings(&status).remove(0);
            assert_eq!(finding.code, FindingCode::ClusterNoLeader);
            assert_eq!(finding.evidence.contains("takes 1200 ms"), has_quorum);
            assert_eq!(finding.next.contains("swarmer recover"), !has_quorum);
        }
    }
}
