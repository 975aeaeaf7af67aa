//! Recognizes a round of the volume coordinator that would only repeat the previous one.
//!
//! The decisions about volumes compare every volume with every service, which is costly in a large cluster.
//! They depend only on their input and the clock, so a round skips them if the input is unchanged and nothing is due.

use std::time::Duration;

use swarmer_core::model::UnixMillis;

use super::backup_schedule::is_backup_due;
use super::records::Volume;
use super::replication::PairState;
use super::view::{Node, VolumesInput};
use crate::spec;
use crate::spec::pins::ServiceVolumes;

/// The decisions are made again after this time, even if nothing has changed.
const VALID_FOR: Duration = Duration::from_mins(1);

/// The indexes of the records [`super::VOLUMES`] and [`super::PINS`] at the start of a round.
pub type RecordIndexes = [u64; 2];

/// The input of a completed round in which nothing was in progress. If that round has changed a record, a service or
/// a node's labels, the next round has a different input.
pub struct IdleRound {
    indexes: RecordIndexes,
    swarm_nodes: Vec<spec::Node>,
    services: Vec<ServiceVolumes>,
    nodes: Vec<Node>,
    time: UnixMillis,
}

impl IdleRound {
    /// Returns `None` if a decision may change with time alone, for example because a failed job is retried.
    /// `swarm_nodes` are all nodes that Docker lists, including those without an agent.
    pub fn of(
        indexes: RecordIndexes,
        swarm_nodes: &[spec::Node],
        view: &VolumesInput<'_>,
    ) -> Option<Self> {
        let is_idle = |volume: &Volume| {
            volume.owner.is_some()
                && volume.job.is_none()
                && volume.request.is_none()
                && volume.failures.is_empty()
                && volume
                    .pair
                    .as_ref()
                    .is_none_or(|pair| pair.state == PairState::InSync)
        };
        let is_idle = view.volumes.volumes.values().all(is_idle)
            && view.pins.unpinning.is_empty()
            && view
                .pins
                .reviewed
                .values()
                .all(|state| state.strays.is_empty())
            && view.nodes.iter().all(|node| node.holdings.is_some());
        is_idle.then(|| Self {
            indexes,
            swarm_nodes: swarm_nodes.to_vec(),
            services: view.services.to_vec(),
            nodes: view.nodes.to_vec(),
            time: view.now,
        })
    }

    /// Whether a round with this input would find nothing to do.
    pub fn is_repeated_by(
        &self,
        indexes: RecordIndexes,
        swarm_nodes: &[spec::Node],
        view: &VolumesInput<'_>,
    ) -> bool {
        let mut volumes = view.volumes.volumes.values();
        self.indexes == indexes
            && view.now.abs_diff(self.time) < VALID_FOR
            && !volumes.any(|volume| is_backup_due(volume, view.now))
            && self.swarm_nodes == swarm_nodes
            && self.services == view.services
            && self.nodes == view.nodes
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_core::model::NodeId;

    use super::super::{
        Failure, Holding, Holdings, Owner, PinState, Pins, StrayTask, VolumeJobKind, VolumeRequest,
        Volumes,
    };
    use super::*;

    struct Input {
        indexes: RecordIndexes,
        swarm_nodes: Vec<spec::Node>,
        volumes: Volumes,
        pins: Pins,
        services: Vec<ServiceVolumes>,
        nodes: Vec<Node>,
        now: u64,
    }

    type Change = fn(&mut Input);

    impl Input {
        /// Creates the volume `db`, whose first backup is due at 90 s, and applies the change.
        fn with(change: Change) -> Self {
            let owner = Owner {
                node: NodeId::default(),
                name: "s1".into(),
                mark: 7,
            };
            let volume = Volume {
                owner: Some(owner),
                since: UnixMillis(30_000),
                ..Volume::default()
            };
            let mut input = Self {
                indexes: [4, 5],
                swarm_nodes: vec![spec::Node(json!({ "ID": "n1" }))],
                volumes: Volumes {
                    volumes: [("db".to_owned(), volume)].into(),
                },
                pins: Pins::default(),
                services: vec![ServiceVolumes::default()],
                nodes: vec![Node {
                    holdings: Some(Holdings::default()),
                    ..Node::default()
                }],
                now: 40_000,
            };
            change(&mut input);
            input
        }

        fn volume(&mut self) -> &mut Volume {
            self.volumes.volumes.get_mut("db").unwrap()
        }

        fn view(&self) -> VolumesInput<'_> {
            VolumesInput {
                volumes: &self.volumes,
                pins: &self.pins,
                services: &self.services,
                planned: &[],
                nodes: &self.nodes,
                now: UnixMillis(self.now),
            }
        }

        fn idle(&self) -> Option<IdleRound> {
            IdleRound::of(self.indexes, &self.swarm_nodes, &self.view())
        }
    }

    fn is_skipped_after(change: Change) -> bool {
        let idle = Input::with(|_| {}).idle().unwrap();
        let next = Input::with(change);
        idle.is_repeated_by(next.indexes, &next.swarm_nodes, &next.view())
    }

    #[test]
    fn any_change_of_the_input_needs_new_decisions() {
        assert!(is_skipped_after(|_| {}));
        let changes: [Change; 8] = [
            |input| input.indexes[0] += 1,
            |input| input.indexes[1] += 1,
            |input| input.swarm_nodes.push(spec::Node(json!({ "ID": "n2" }))),
            |input| input.services.clear(),
            |input| input.services[0].tasks.have_pending = true,
            |input| input.services[0].version += 1,
            |input| input.nodes[0].holdings = None,
            |input| {
                let holdings = input.nodes[0].holdings.as_mut().unwrap();
                holdings.volumes.insert("db".into(), Holding::default());
            },
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert!(!is_skipped_after(change), "change {number}");
        }
    }

    #[test]
    fn a_backup_that_becomes_due_is_not_delayed() {
        assert!(is_skipped_after(|input| input.now = 89_999));
        assert!(!is_skipped_after(|input| input.now = 90_000));
    }

    #[test]
    fn the_decisions_are_made_again_after_a_minute() {
        assert!(is_skipped_after(|input| {
            (input.volume().schedule.every, input.now) = (0, 99_999);
        }));
        assert!(!is_skipped_after(|input| {
            (input.volume().schedule.every, input.now) = (0, 100_000);
        }));
    }

    #[test]
    fn a_round_with_work_in_progress_is_never_idle() {
        let changes: [Change; 7] = [
            |input| input.volume().owner = None,
            |input| input.volume().job = Some((VolumeJobKind::Backup, 1)),
            |input| input.volume().request = Some(VolumeRequest::Move(NodeId::default())),
            |input| {
                let time = 39_000;
                let why = "the disk is full".to_owned();
                let failures = &mut input.volume().failures;
                failures.insert(
                    VolumeJobKind::Cleanup,
                    Failure {
                        time: UnixMillis(time),
                        why,
                    },
                );
            },
            |input| input.pins.unpinning.extend(["db".to_owned()]),
            |input| {
                let state = PinState {
                    strays: [("n2".to_owned(), StrayTask::default())].into(),
                    ..PinState::default()
                };
                input.pins.reviewed.insert("db".into(), state);
            },
            |input| input.nodes[0].holdings = None,
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert!(Input::with(change).idle().is_none(), "change {number}");
        }
    }
}
