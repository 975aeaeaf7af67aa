//! What the cluster records about restores: how to undo those in place, and the requests for separate volumes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_core::state::Record;

use super::records::{Owner, Volume, VolumeRequest};
use super::separate_restore::SeparateRestore;
use super::view::VolumesInput;

pub const RESTORES: Record<Restores> = Record::new("volume-restores");
/// The number of restores of one volume that can be undone, one after the other.
const MOST_UNDO_POINTS: usize = 10;
/// A restore request whose time has this bit set asks to undo the restore of that time. No backup has such a time.
const UNDO: u64 = 1 << 63;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restores {
    /// The oldest comes first.
    pub undo_points: Vec<UndoPoint>,
    /// By the name of the new volume.
    pub separate: BTreeMap<String, SeparateRestore>,
}

/// The directories that a restore in place has replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UndoPoint {
    /// The time of the restore, which identifies it.
    pub time: UnixMillis,
    /// The time of the backup that was restored.
    pub backup: UnixMillis,
    /// By volume: its owner before the restore, and the mark of its directory there.
    pub previous: BTreeMap<String, Owner>,
    /// Where the undo has put the data that it replaced, each as `NODE:PATH`.
    pub set_aside: Vec<String>,
}

/// The answer of `GET /v1/swarmer/volumes-undo/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UndoState {
    /// The restore that an undo would take back.
    pub next: Option<UndoPoint>,
    /// The restore whose previous data is in use again.
    pub undone: Option<UndoPoint>,
}

/// The time of the restore that a restore request with this `time` asks to undo, if it is such a request.
pub(super) fn undone_by(time: UnixMillis) -> Option<UnixMillis> {
    (time.0 & UNDO != 0).then_some(UnixMillis(time.0 & !UNDO))
}

fn is_in_use(previous: &Owner, volume: &Volume) -> bool {
    let owner = volume.owner.as_ref();
    owner.is_some_and(|owner| owner.mark == previous.mark)
}

impl UndoPoint {
    pub fn request(&self) -> VolumeRequest {
        VolumeRequest::Restore {
            time: UnixMillis(self.time.0 | UNDO),
            to: None,
            lost: false,
        }
    }

    /// Returns the owners after the undo, for those volumes of the view that the restore has replaced. The view
    /// must contain one group only. The data is not copied, so the volumes return to the node that has it.
    pub fn owners(&self, view: &VolumesInput<'_>) -> Result<BTreeMap<String, Owner>, String> {
        let volumes = &view.volumes.volumes;
        let group = volumes.keys().cloned().collect();
        let mut owners = BTreeMap::new();
        for (name, home) in self
            .previous
            .iter()
            .filter(|(name, _)| volumes.contains_key(*name))
        {
            // A machine that was removed joins as a new node, with its disk.
            let by_name = || view.nodes.iter().find(|node| node.name == home.name);
            let node = view.node(home.node).or_else(by_name);
            let node = node.ok_or_else(|| format!("{} is not in the Swarm", home.name));
            let node = node.and_then(|node| view.checked(&group, node.id)).map_err(|why| {
                format!("the data from before the restore is on node {}, but {why}. Try again when that node can run the services", home.name)
            })?;
            owners.insert(
                name.clone(),
                Owner {
                    node,
                    ..home.clone()
                },
            );
        }
        let first = owners.values().next();
        let first = first.ok_or("the restore did not replace any of these volumes")?;
        for (name, volume) in volumes {
            let owner = owners.get(name).or(volume.owner.as_ref());
            if owner.is_some_and(|owner| owner.node != first.node) {
                return Err(format!(
                    "the data from before the restore is on node {0}, but its services also need volume {name}, which would be on another node: first run `swarmer volume move {name} {0}`",
                    first.name
                ));
            }
        }
        Ok(owners)
    }
}

impl Restores {
    pub fn undo_state(&self, name: &str, volume: &Volume) -> UndoState {
        let newest = |in_use: bool| {
            let mut points = self.undo_points.iter().rev();
            let found = points.find(|point| {
                let previous = point.previous.get(name);
                point.time >= volume.since
                    && previous.is_some_and(|owner| is_in_use(owner, volume) == in_use)
            });
            found.cloned()
        };
        let next = newest(false);
        let undone = newest(true);
        // A restore that fails after it has replaced the directory leaves the previous mark in the record.
        let is_unfinished = undone.as_ref().is_some_and(|point| {
            volume.stopped && (volume.blocked.is_some() || volume.request == Some(point.request()))
        });
        if is_unfinished {
            UndoState {
                next: undone,
                undone: None,
            }
        } else {
            UndoState { next, undone }
        }
    }

    /// Whether restores have taken what was written at `time` out of the data that is in use now.
    pub(super) fn has_lost(&self, name: &str, volume: &Volume, time: UnixMillis) -> bool {
        let mut descends_from = UnixMillis::MAX;
        for point in self.undo_points.iter().rev() {
            let is_in_effect = point
                .previous
                .get(name)
                .is_some_and(|owner| !is_in_use(owner, volume));
            if is_in_effect && (volume.since.max(time)..=descends_from).contains(&point.time) {
                descends_from = point.backup;
            }
        }
        descends_from < time
    }

    /// Prepares the record before these volumes get other directories, with the undo point of a restore.
    ///
    /// A point whose directory is in use belongs to a restore that has failed or was undone. It is dropped here,
    /// because it would look valid again afterwards.
    pub fn before_change(&mut self, volumes: &BTreeMap<String, Volume>, new: Option<&UndoPoint>) {
        for (name, volume) in volumes {
            let mut kept = 0;
            for point in self.undo_points.iter_mut().rev() {
                let Some(previous) = point.previous.get(name) else {
                    continue;
                };
                let limit = MOST_UNDO_POINTS - usize::from(new.is_some());
                if is_in_use(previous, volume) || point.time < volume.since || kept >= limit {
                    point.previous.remove(name);
                } else {
                    kept += 1;
                }
            }
        }
        self.undo_points.extend(new.cloned());
        self.undo_points.retain(|point| !point.previous.is_empty());
    }
}
