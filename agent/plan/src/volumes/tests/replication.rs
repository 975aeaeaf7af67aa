//! The jobs of a replicated volume.

use swarmer_core::model::UnixMillis;

use super::super::replication::{Pair, PairState, Replica, is_failing_over, unreplicated};
use super::*;

impl World {
    /// Creates a volume on w1 whose standby w2 is in sync. Every node is a server, and can run the service.
    fn replicated() -> Self {
        let mut world = Self::settled();
        world.service.constraints.clear();
        world.nodes.iter_mut().for_each(|node| node.server = true);
        world.volume.schedule.every = 0;
        world.volume.replicate = true;
        world.volume.pair = Some(Pair {
            owner: Replica::blank(W1, "w1", 1),
            standby: Replica::blank(W2, "w2", 2),
            mark: 7,
            is_active: true,
            state: PairState::InSync,
            images: [world.service.image.clone()].into(),
            ..Pair::default()
        });
        world
    }

    fn pair(&mut self) -> &mut Pair {
        self.volume.pair.as_mut().unwrap()
    }

    #[track_caller]
    fn replicates_to(&self, candidates: &[NodeId], renew: bool) {
        let candidates = candidates.to_vec();
        self.starts(Job::Replicate { candidates, renew });
    }
}

#[test]
fn replication_needs_three_servers_and_a_second_node_for_the_service() {
    let mut world = World::settled();
    world.volume.request = Some(VolumeRequest::Replicate(None));
    world.says("needs 3 servers, but the cluster has 1");
    world.nodes.iter_mut().for_each(|node| node.server = true);
    world.replicates_to(&[W2], false);
    world.volume.request = Some(VolumeRequest::Replicate(Some(S1)));
    world.says("s1 does not meet the constraint");
}

#[test]
fn a_standby_that_stays_away_or_leaves_is_replaced() {
    let mut world = World::replicated();
    assert_eq!(world.next(), Next::Nothing);
    world.nodes[2].holdings.as_mut().unwrap().leaving = true;
    world.replicates_to(&[S1], true);
    world.nodes[2].holdings = None;
    world.pair().state = PairState::Alone;
    world.now = 9 * MINUTE;
    assert_eq!(world.next(), Next::Nothing);
    world.now = 10 * MINUTE;
    world.replicates_to(&[S1], true);
    world.nodes[2].holdings = Some(Holdings::default());
    world.replicates_to(&[S1, W2], true);
    world.pair().owner.report.is_stuck = true;
    assert_eq!(world.next(), Next::Nothing, "the standby is not at fault");
    world.pair().owner.report.is_stuck = false;
    world.pair().owner.report.resync = Some(5);
    assert_eq!(world.next(), Next::Nothing, "a long resync is left alone");
}

#[test]
fn the_standby_pulls_a_new_image_and_takes_an_evacuated_volume() {
    let mut world = World::replicated();
    world.service.image = "postgres:16".to_owned();
    world.replicates_to(&[W2], false);
    world.nodes[0].holdings.as_mut().unwrap().free = 1 << 40;
    world.volume.request = Some(VolumeRequest::Evacuate(Vec::new()));
    world.starts(Job::Move {
        to: W2,
        urgent: true,
        waits: false,
    });
}

#[test]
fn v1_a_replica_that_is_not_mounted_is_never_replaced_by_a_directory() {
    let mut world = World::replicated();
    world.data(1, "db").mark = None;
    world.data(2, "db").mark = Some(7);
    world.now = 10 * MINUTE;
    world.pair().state = PairState::Linked;
    world.says("the replica on w1 waits for the one on w2");
    world.volume.request = Some(VolumeRequest::Move(W1));
    assert!(matches!(world.next(), Next::Refuse(..)));
    world.volume.request = None;
    world.nodes[1].holdings = None;
    world.says("the volume's node w1 is unreachable");
}

#[test]
fn a_standby_whose_files_were_deleted_is_replaced_while_the_owner_has_its_own() {
    let mut world = World::replicated();
    world.pair().owner.report.is_mounted = true;
    world.pair().standby.report.is_deleted = true;
    world.replicates_to(&[S1, W2], true);
    world.pair().owner.report.is_deleted = true;
    assert_eq!(world.next(), Next::Nothing);
}

#[test]
fn a_request_waits_while_a_new_swarm_leader_has_not_heard_from_a_node() {
    let mut world = World::replicated();
    world.volume.request = Some(VolumeRequest::Move(W2));
    world.nodes[2].swarm["Status"]["State"] = "unknown".into();
    assert_eq!(world.next(), Next::Nothing);
    world.nodes[2].swarm["Status"]["State"] = "down".into();
    world.says("w2 does not accept new tasks");
}

#[test]
fn a_failover_is_urgent_until_the_services_start_or_a_minute_has_passed() {
    let is_urgent = |stopped, now| {
        let mut volume = World::replicated().volume;
        volume.stopped = stopped;
        let all = Volumes {
            volumes: [("db".to_owned(), volume)].into(),
        };
        is_failing_over(&all, now)
    };
    assert!(is_urgent(true, UnixMillis(MINUTE - 1)));
    assert!(!is_urgent(false, UnixMillis::ZERO));
    assert!(!is_urgent(true, UnixMillis(MINUTE)));
}

#[test]
fn a_new_volume_is_replicated_before_its_service_starts_unless_that_fails() {
    let mut world = World::replicated();
    world.volume.pair = None;
    world.nodes[1].swarm["Spec"]["Labels"] = json!({});
    world.starts(Job::Label);
    world.data(1, "db").has_data = false;
    world.replicates_to(&[W2, S1], false);
    let failure = Failure {
        time: UnixMillis::ZERO,
        why: "no module".into(),
    };
    world.volume.end(VolumeJobKind::Replicate, Some(failure));
    world.starts(Job::Label);
}

#[test]
fn f8_a_standby_that_is_being_verified_is_no_spare() {
    let mut world = World::replicated();
    world.pair().standby.report.compared = Some(40);
    let mut all = Volumes {
        volumes: [("db".to_owned(), world.volume)].into(),
    };
    assert!(all.risk("db").unwrap().contains("verified"));
    all.hand_over("db", UnixMillis(MINUTE));
    assert_eq!(all.volumes["db"].active_pair().unwrap().handover, None);
}

#[test]
fn the_volumes_that_would_keep_a_replicated_stack_down_are_named() {
    let service = |name: &str, stack: &str, pins: &[&str]| ServiceVolumes {
        name: name.into(),
        stack: Some(stack.into()),
        pins: pins.iter().map(ToString::to_string).collect(),
        is_job: name == "dump",
        ..ServiceVolumes::default()
    };
    let mut services = [
        service("db", "shop", &["db", "wal"]),
        service("web", "shop", &["uploads"]),
        service("dump", "shop", &["dumps"]),
        service("blog", "blog", &["posts"]),
    ];
    assert!(unreplicated(&services, &Volumes::default()).is_empty());
    services[0].replicated.insert("db".into());
    assert_eq!(
        unreplicated(&services, &Volumes::default()),
        [("uploads", "web")].into()
    );
}
