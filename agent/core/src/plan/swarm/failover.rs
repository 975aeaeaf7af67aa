//! Fast failover of Swarm services with temporary replicas.
//!
//! Swarm takes 17 to 60 s to replace the tasks of a dead node. To cover that time, each affected service gets one
//! temporary replica for each of its tasks on an unreachable node. The temporary replicas are removed when the
//! node returns or when Swarm has replaced the tasks, so a false alarm only costs a few containers for some
//! seconds. Services that store data get no failover: a database waits for its node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::pausing::is_silent;
use super::types::{Availability, Nodes, SwarmView};
use super::view::{Step, SwarmInput};

/// A service's label, `ASKED+STAND-INS`. So the Swarm itself remembers which of its replicas are stand-ins.
pub const TEMPORARY_REPLICAS: &str = "swarmer:stand-ins";

/// How many tasks a service has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// By whoever runs the service.
    pub asked: u64,
    pub stand_ins: u64,
}

impl Replicas {
    /// Whoever has set another number since the label was written has asked for that one.
    #[must_use]
    pub fn read(replicas: u64, label: Option<&str>) -> Self {
        let counts = label.and_then(|label| label.split_once('+'));
        let counts =
            counts.and_then(|(asked, more)| Some((asked.parse().ok()?, more.parse().ok()?)));
        match counts {
            Some((asked, stand_ins)) if asked + stand_ins == replicas => Self { asked, stand_ins },
            _ => Self {
                asked: replicas,
                stand_ins: 0,
            },
        }
    }

    #[must_use]
    pub fn all(self) -> u64 {
        self.asked + self.stand_ins
    }

    #[must_use]
    pub fn label(self) -> String {
        format!("{}+{}", self.asked, self.stand_ins)
    }
}

/// A replicated service whose tasks any node can run, since they keep no data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Movable {
    pub id: String,
    pub replicas: Replicas,
    /// No update of it is running or paused.
    pub settled: bool,
    /// Its specification is the previous one. A change of the stand-ins writes that for a moment, so that
    /// `docker service rollback` still leads to it; it stays if somebody has rolled the service back.
    pub passing: bool,
    /// Swarm keeps more tasks than there are replicas. Its orchestrator drops a scale-down if a task changes
    /// state at that moment, and tries again only when the service is updated.
    pub surplus: bool,
}

/// How many a service is to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemporaryReplicas {
    /// Its id.
    pub service: String,
    pub count: u64,
    /// An agent has begun this, and did not come to its end.
    pub half_way: bool,
}

/// The services whose stand-ins the agents are changing. The next leader completes what one has left half-way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changing {
    pub services: BTreeSet<String>,
}

/// The steps of the agent on the Swarm leader's node.
pub(super) fn steps(view: &SwarmInput<'_>, swarm: &SwarmView, nodes: &Nodes) -> Vec<Step> {
    let mut silent: BTreeMap<&str, u64> = BTreeMap::new();
    for node in swarm
        .nodes
        .iter()
        .filter(|node| is_silent(view, nodes, node))
    {
        for (service, count) in &node.tasks {
            *silent.entry(service).or_default() += count;
        }
    }
    let takes = |availability| availability == Availability::Active;
    let mut others = swarm.nodes.iter();
    // After an election no node is ready for some seconds.
    let has_room = others.any(|node| !node.down && takes(node.availability));
    let recorded = view.records.changing.as_ref().map(|at| &at.value);
    let before = recorded.cloned().unwrap_or_default();
    let mut after = Changing::default();
    let mut changes = Vec::new();
    for service in &swarm.movable {
        let now = service.replicas;
        let lost = silent.get(service.id.as_str()).copied().unwrap_or(0);
        let stand_ins = match has_room {
            true => lost.min(now.asked),
            false => now.stand_ins,
        };
        let half_way = service.passing && before.services.contains(&service.id);
        if half_way || service.settled && (stand_ins != now.stand_ins || service.surplus) {
            after.services.insert(service.id.clone());
            changes.push(Step::SetTemporaryReplicas(TemporaryReplicas {
                service: service.id.clone(),
                count: stand_ins,
                half_way,
            }));
        }
    }
    let record = (after != before).then_some(Step::RecordChanging(after));
    record.into_iter().chain(changes).collect()
}
