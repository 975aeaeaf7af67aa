//! Finds the nodes on which services keep their data. A local Docker volume belongs to one node: a task that
//! starts on another node silently gets a new, empty volume of the same name.

use std::fmt;
use std::str::FromStr;

use swarmer_core::model::{ClusterStatus, Fact, MemberSummary, NodeId, is_alive};

use crate::facts;
use crate::spec::swarm::EngineRole;
use crate::volumes::pinned;

/// The local volumes that have data or are in use.
pub const LOCAL_VOLUMES: Fact<Vec<Volume>> = Fact::list("volumes");

/// A local volume with a name. Nodes report theirs as `db-data=1700000000/db`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    /// When the volume was created, in Unix seconds.
    pub made: u64,
    /// The Swarm service that uses the volume. It is empty for a plain container, and `None` if the volume is unused.
    pub used_by: Option<String>,
}

impl fmt::Display for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.made)?;
        match &self.used_by {
            Some(service) => write!(f, "/{service}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Volume {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (name, details) = text.split_once('=').ok_or(())?;
        let (made, used_by) = match details.split_once('/') {
            Some((made, service)) => (made, Some(service.to_owned())),
            None => (details, None),
        };
        Ok(Self {
            name: name.to_owned(),
            made: made.parse().map_err(drop)?,
            used_by,
        })
    }
}

/// A volume, and the member on whose machine it is.
#[derive(Clone, Debug)]
pub(crate) struct Place<'a> {
    pub(crate) node: &'a MemberSummary,
    pub(crate) volume: Volume,
}

/// A volume with the data of a service that runs one task. Services of several tasks, and global ones,
/// have a volume on each machine.
#[derive(Debug)]
pub(crate) struct InUse<'a> {
    pub(crate) service: String,
    /// How many nodes may run the service.
    pub(crate) nodes: usize,
    pub(crate) here: &'a Place<'a>,
    /// Older volumes of the same name, which nothing uses: the service has run there before.
    pub(crate) left: Vec<&'a Place<'a>>,
}

/// The volumes of all members. Those of an unreachable member count as unused.
pub(crate) fn places(status: &ClusterStatus) -> Vec<Place<'_>> {
    let members = status.members.iter();
    let reported = members.flat_map(|node| {
        let volumes = node.reported(LOCAL_VOLUMES);
        volumes.into_iter().map(move |volume| (node, volume))
    });
    let places = reported.map(|(node, volume)| Place {
        node,
        volume: Volume {
            used_by: volume.used_by.filter(|_| is_alive(node)),
            ..volume
        },
    });
    places.collect()
}

pub(crate) fn in_use<'a>(status: &ClusterStatus, places: &'a [Place<'a>]) -> Vec<InUse<'a>> {
    let mut found = Vec::new();
    for (service, nodes) in single_services(status) {
        let uses = |place: &&Place<'_>| place.volume.used_by.as_ref() == Some(&service);
        found.extend(places.iter().filter(uses).map(|here| InUse {
            service: service.clone(),
            nodes,
            here,
            left: places.iter().filter(|old| was_left(old, here)).collect(),
        }));
    }
    found
}

/// The unpinned volumes on `node` whose services would start on another node, with empty volumes, if it were drained.
pub(crate) fn left_behind_by_drain(status: &ClusterStatus, node: NodeId) -> Vec<String> {
    let places = places(status);
    let pinned = pinned(status);
    let is_left_behind = |used: &InUse<'_>| {
        let follows_pin = pinned
            .iter()
            .any(|volume| volume.services.contains(&used.service));
        used.here.node.id == node
            && (used.nodes > 1 || follows_pin)
            && pinned
                .iter()
                .all(|volume| volume.name != used.here.volume.name)
    };
    let volumes = in_use(status, &places).into_iter().filter(is_left_behind);
    volumes.map(|used| used.here.volume.name.clone()).collect()
}

/// The services of one task, and how many nodes may run them, according to the Swarm's leader.
fn single_services(status: &ClusterStatus) -> Vec<(String, usize)> {
    let managers = status.members.iter().filter(|member| {
        is_alive(member) && member.fact(facts::ENGINE_ROLE) == Some(EngineRole::Manager)
    });
    let services = managers.flat_map(|manager| manager.reported(facts::SWARM_SINGLE));
    let services = services.filter_map(|entry| {
        let (name, nodes) = entry.split_once('=')?;
        Some((name.to_owned(), nodes.parse().ok()?))
    });
    services.collect()
}

fn was_left(old: &Place<'_>, new: &Place<'_>) -> bool {
    old.volume.name == new.volume.name
        && old.volume.used_by.is_none()
        && old.volume.made < new.volume.made
}

/// The volumes whose data no other member's machine has, and that are not pinned to this one. A volume that is
/// in use has its own data, even if the same service uses that name on another node.
pub(crate) fn only_on(status: &ClusterStatus, node: &str) -> Vec<String> {
    let pinned = pinned(status);
    let moves = |name: &str| {
        pinned
            .iter()
            .any(|volume| volume.name == name && volume.owner == node)
    };
    let places = places(status);
    let in_use = in_use(status, &places);
    let is_missed = |name: &str| {
        let mut left = in_use.iter().flat_map(|volume| &volume.left);
        left.any(|old| old.node.name == node && old.volume.name == name)
    };
    let is_elsewhere = |here: &Volume| {
        places.iter().any(|place| {
            let there = &place.volume;
            place.node.name != node
                && there.name == here.name
                && there.used_by.is_some()
                && here.used_by.is_none()
        })
    };
    let here = places.iter().filter(|place| place.node.name == node);
    let here = here.map(|place| &place.volume);
    here.filter(|volume| is_missed(&volume.name) || !is_elsewhere(volume))
        .filter(|volume| !moves(&volume.name))
        .map(|volume| volume.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nodes_report_is_read() {
        let volume = |used_by: Option<&str>| Volume {
            name: "db-data".into(),
            made: 7,
            used_by: used_by.map(str::to_owned),
        };
        for (volume, text) in [
            (volume(None), "db-data=7"),
            (volume(Some("db")), "db-data=7/db"),
            (volume(Some("")), "db-data=7/"),
        ] {
            assert_eq!(
                (LOCAL_VOLUMES.encode)(&vec![volume.clone(), volume.clone()]),
                format!("{text},{text}")
            );
            assert_eq!(text.parse(), Ok(volume));
        }
        for text in ["", "db", "db=", "db=x/db"] {
            assert_eq!(text.parse::<Volume>(), Err(()), "{text:?}");
        }
    }
}
