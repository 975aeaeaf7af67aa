use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::volumes::{
    Node, Owner, Pins, Volume, VolumeJobKind, VolumeRequest, Volumes, VolumesInput,
};

const RECOVERED: u64 = 1 << 40;

fn node(number: u64) -> NodeId {
    NodeId::from_u128(number.into())
}

/// Node 1 is the owner, and node 2 the standby. A replica's ID is the number of its node.
pub(super) fn in_sync() -> Pair {
    Pair {
        owner: Replica::blank(node(1), "", 1),
        standby: Replica::blank(node(2), "", 2),
        is_active: true,
        state: PairState::InSync,
        ..Pair::default()
    }
}

pub(super) fn volumes_with(pair: Pair) -> Volumes {
    let volume = Volume {
        owner: Some(Owner {
            node: pair.owner.node,
            name: pair.owner.name.clone(),
            mark: pair.mark,
        }),
        pair: Some(pair),
        replicate: true,
        ..Volume::default()
    };
    Volumes {
        volumes: BTreeMap::from([("db".to_owned(), volume)]),
    }
}

/// A cluster in which the nodes 1 to 3 are members.
struct Cluster {
    all: Volumes,
    dead: Option<u64>,
    first_epoch: u64,
}

impl Cluster {
    fn new() -> Self {
        let mut pair = Pair {
            epoch: 5,
            attachment: 7,
            ..in_sync()
        };
        pair.owner.name = "s1".to_owned();
        pair.standby.name = "s2".to_owned();
        let mut cluster = Self {
            all: volumes_with(pair),
            dead: None,
            first_epoch: 0,
        };
        cluster.ask(1, "db", None);
        cluster.ask(2, "db", None);
        cluster
    }

    fn volume(&mut self) -> &mut Volume {
        self.all.volumes.get_mut("db").unwrap()
    }

    fn pair(&mut self) -> &mut Pair {
        self.volume().pair.as_mut().unwrap()
    }

    fn arbitrate<T>(
        &mut self,
        number: u64,
        decide: impl FnOnce(&Arbiter<'_>, &mut Volumes) -> T,
    ) -> T {
        let dead = self.dead.map(node);
        let member = |id| {
            (1..=3)
                .any(|number| node(number) == id)
                .then_some((Ipv4Addr::LOCALHOST.into(), Some(id) != dead))
        };
        let arbiter = Arbiter {
            node: node(number),
            member: &member,
            first_epoch: self.first_epoch,
            new_id: 99,
            now: UnixMillis(1000),
        };
        decide(&arbiter, &mut self.all)
    }

    fn send(
        &mut self,
        number: u64,
        volume: &str,
        saved: SavedReplica,
        request: Option<PairRequest>,
    ) -> ExchangeReply {
        let pair = self.all.volumes[volume].pair.as_ref().unwrap();
        let report = ReplicaReport {
            is_consistent: true,
            is_mounted: pair.owner.node == node(number),
            ..ReplicaReport::default()
        };
        let request = request.map(|request| (pair.epoch, request));
        let exchange = Exchange {
            volume: volume.to_owned(),
            saved: Some(saved),
            report,
            request,
        };
        self.arbitrate(number, |arbiter, all| arbiter.exchange(all, &exchange))
    }

    fn ask(&mut self, number: u64, volume: &str, request: Option<PairRequest>) -> bool {
        let saved = SavedReplica {
            id: number,
            is_owner: number == 1,
            ..SavedReplica::default()
        };
        self.send(number, volume, saved, request).is_granted
    }

    fn promote(&mut self, number: u64) -> Result<(), String> {
        self.arbitrate(number, |arbiter, all| arbiter.promote(all, "db"))
    }
}

#[test]
fn the_kernel_s_status_is_read() {
    let text = "version: 8.4.11 (api:1/proto:86-101)\nsrcversion: 96ED19D4C144624490A9AB1 \n \
        0: cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----\n    ns:1 nr:0 oos:5\n\
        \t[==>.................] sync'ed: 17.3% (848/1024)M\n\tfinish: 0:01:10 speed: 12,080 (12,080) K/sec\n\n \
        2: cs:Unconfigured\n10: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----\n";
    let primary = Device {
        is_primary: true,
        disk: Disk::UpToDate,
        ..Device::default()
    };
    let syncing = Device {
        connection: Connection::Resyncing,
        peer_disk: Disk::Inconsistent,
        resync: Some(15),
        ..primary
    };
    let unused = Device {
        peer_disk: Disk::Unknown,
        ..Device::default()
    };
    let frozen = Device {
        is_frozen: true,
        peer_disk: Disk::Unknown,
        ..primary
    };
    assert_eq!(
        Device::parse_all(text),
        [(0, syncing), (2, unused), (10, frozen)]
    );
    assert_eq!(
        [0, 10].map(|minor| Device::counter(text, minor, "oos")),
        [Some(5), None]
    );
    assert_eq!(Device::parse_all("x: cs:\n sync'ed: many"), []);
    let imitation = text.replace("srcversion:", "core: 9.3.0\nsrcversion:");
    assert!(Device::is_from_version_9(&imitation) && !Device::is_from_version_9(text));
}

#[test]
fn a_volume_grows_to_twice_its_data_when_it_is_70_percent_full() {
    assert_eq!(
        [0, 3 << 30, u64::MAX].map(initial_size),
        [1 << 30, 6 << 30, LARGEST]
    );
    assert_eq!(
        [65, 70, 100].map(|used| grown_size(1 << 30, used)),
        [1 << 30, 3 << 29, 2 << 30]
    );
}

#[test]
fn a_takeover_changes_the_owner_and_cancels_a_backup() {
    let mut cluster = Cluster::new();
    cluster.volume().job = Some((VolumeJobKind::Backup, 4));
    assert!(
        !cluster.ask(2, "db", Some(PairRequest::TakeOver)),
        "the owner holds its lease"
    );
    cluster.dead = Some(1);
    assert!(
        !cluster.ask(3, "db", Some(PairRequest::TakeOver)),
        "this node has no replica"
    );
    assert!(cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    let volume = cluster.volume();
    assert!(volume.is_on(node(2)) && volume.stopped && volume.job.is_none());
    assert!(!cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
}

#[test]
fn the_volumes_of_a_service_fail_over_together_or_not_at_all() {
    let mut cluster = Cluster::new();
    cluster.volume().services.insert("app".to_owned());
    let mut files = cluster.volume().clone();
    files.pair.as_mut().unwrap().state = PairState::Linked;
    cluster.all.volumes.insert("files".to_owned(), files);
    cluster.dead = Some(1);
    assert!(
        cluster
            .all
            .risk("db")
            .unwrap()
            .contains("also need volume files")
    );
    assert!(!cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    assert!(cluster.ask(1, "files", Some(PairRequest::InSync)));
    assert!(cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    cluster.dead = None;
    assert!(
        !cluster.ask(1, "files", Some(PairRequest::WriteAlone)),
        "the owner is back too late"
    );
    assert!(cluster.ask(2, "files", Some(PairRequest::TakeOver)));
}

#[test]
fn a_standby_is_replaced_only_when_the_owner_has_disconnected() {
    let mut cluster = Cluster::new();
    cluster.pair().replacement = Some(Replica::blank(node(3), "s3", 3));
    assert!(cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
    assert_eq!(cluster.pair().standby.id, 2);
    assert!(cluster.ask(1, "db", Some(PairRequest::StayAlone)));
    let reply = cluster.send(
        2,
        "db",
        SavedReplica {
            id: 2,
            ..SavedReplica::default()
        },
        None,
    );
    assert!(reply.is_obsolete && reply.assignment.is_none());
    cluster.dead = Some(1);
    cluster.ask(3, "db", None);
    assert!(cluster.promote(3).unwrap_err().contains("incomplete"));
}

#[test]
fn f10_an_owner_releases_a_connected_standby_after_it_may_write_alone() {
    let mut cluster = Cluster::new();
    cluster.pair().replacement = Some(Replica::blank(node(3), "s3", 3));
    let device = Device {
        is_primary: true,
        is_mounted: true,
        connection: Connection::Connected,
        disk: Disk::UpToDate,
        peer_disk: Disk::UpToDate,
        ..Device::default()
    };
    let assignment = Assignment {
        pair: cluster.pair().clone(),
        is_owner: true,
        is_peer_alive: true,
        ..Assignment::default()
    };
    let step = next_step(&assignment, &device);
    assert_eq!(step, ReplicaStep::Release);
    assert!(cluster.ask(1, "db", step.request()));
    assert_eq!(cluster.pair().state, PairState::Linked);
}

#[test]
fn f7_a_promotion_sets_the_other_replica_aside() {
    let mut cluster = Cluster::new();
    assert!(cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
    assert!(cluster.promote(2).unwrap_err().contains("in use on s1"));
    cluster.dead = Some(1);
    assert!(cluster.promote(3).unwrap_err().contains("only s1 and s2"));
    assert!(cluster.promote(1).unwrap_err().contains("unreachable"));
    cluster.promote(2).unwrap();
    let reply = cluster.send(
        1,
        "db",
        SavedReplica {
            id: 1,
            ..SavedReplica::default()
        },
        None,
    );
    let assignment = reply.assignment.unwrap();
    assert!(!reply.is_obsolete && assignment.replicas().0.id == 99 && !assignment.discards_data());
    assert!(cluster.volume().is_on(node(2)));
}

#[test]
fn f7_after_a_recovery_the_record_proves_nothing() {
    let recovered = |dead| Cluster {
        first_epoch: RECOVERED,
        dead,
        ..Cluster::new()
    };
    let mut cluster = recovered(Some(1));
    assert!(!cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    assert!(!cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    cluster.promote(2).unwrap();

    let mut cluster = recovered(Some(2));
    cluster.ask(1, "db", None);
    assert!(cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
    assert_eq!(
        cluster.pair().standby.id,
        99,
        "the lost standby's replica is set aside"
    );

    // The recovery has lost a takeover.
    let mut cluster = recovered(None);
    assert!(!cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
    cluster.send(
        2,
        "db",
        SavedReplica {
            id: 2,
            is_owner: true,
            epoch: 6,
            ..SavedReplica::default()
        },
        None,
    );
    assert!(cluster.volume().is_on(node(2)) && cluster.pair().standby.id == 99);
}

#[test]
fn a_machine_that_joins_as_a_new_node_keeps_its_replica() {
    let mut cluster = Cluster::new();
    let saved = SavedReplica {
        id: 1,
        ..SavedReplica::default()
    };
    assert!(
        cluster.send(3, "db", saved, None).assignment.is_none(),
        "its node is still a member"
    );
    cluster.pair().owner.node = node(8);
    assert!(
        cluster
            .send(3, "db", saved, None)
            .assignment
            .unwrap()
            .is_owner
    );
    assert!(cluster.volume().is_on(node(3)));
}

#[test]
fn a_summary_shows_a_replication_job_only_under_replication() {
    let mut cluster = Cluster::new();
    cluster.volume().job = Some((VolumeJobKind::Replicate, 1));
    cluster.volume().end(
        VolumeJobKind::Replicate,
        Some(crate::volumes::Failure {
            time: UnixMillis(1),
            why: "x".to_owned(),
        }),
    );
    cluster.volume().job = Some((VolumeJobKind::Replicate, 2));
    let summary = cluster.all.summaries().remove(0);
    assert!(summary.doing.is_none() && summary.failures.is_empty());
    assert!(
        summary
            .replication
            .is_some_and(|one| one.changing && one.failure.is_some())
    );
}

#[test]
fn a_volume_that_cannot_be_resized_yet_asks_for_no_more_space() {
    let mut cluster = Cluster::new();
    cluster.pair().size = 1 << 30;
    for _ in 0..3 {
        let report = ReplicaReport {
            allocated: cluster.pair().size,
            size: 1 << 30,
            used: 75,
            ..ReplicaReport::default()
        };
        let saved = Some(SavedReplica {
            id: 1,
            ..SavedReplica::default()
        });
        let exchange = Exchange {
            volume: "db".to_owned(),
            saved,
            report,
            request: None,
        };
        cluster.arbitrate(1, |arbiter, all| arbiter.exchange(all, &exchange));
    }
    assert_eq!(cluster.pair().size, 3 << 29);
}

#[test]
fn a_group_that_a_handover_has_split_is_gathered() {
    let mut cluster = Cluster::new();
    cluster.volume().services.insert("app".to_owned());
    cluster.volume().request = Some(VolumeRequest::Evacuate(Vec::new()));
    let files = Volume {
        request: None,
        ..cluster.volume().clone()
    };
    cluster.all.volumes.insert("files".to_owned(), files);
    cluster.all.hand_over("db", UnixMillis::ZERO);
    assert!(cluster.ask(2, "db", Some(PairRequest::TakeOver)));
    assert_eq!(
        cluster.volume().request,
        None,
        "the evacuation is fulfilled"
    );
    cluster.pair().state = PairState::InSync;
    let swarm =
        serde_json::json!({ "Spec": { "Availability": "active" }, "Status": { "State": "ready" } });
    let nodes = [1, 2].map(|number| Node {
        id: node(number),
        swarm: crate::spec::Node(swarm.clone()),
        ..Node::default()
    });
    let before = cluster.all.clone();
    let now = 100_000;
    let view = VolumesInput {
        volumes: &before,
        pins: &Pins::default(),
        services: &[],
        planned: &[],
        nodes: &nodes,
        now: UnixMillis(now),
    };
    review_pairs(&view, &mut cluster.all);
    let is_handed_over = |name: &str| {
        cluster.all.volumes[name]
            .active_pair()
            .unwrap()
            .is_handed_over(UnixMillis(now))
    };
    assert!(is_handed_over("files") && !is_handed_over("db"));
}

#[test]
fn an_upgrade_waits_until_the_replicas_are_in_sync() {
    let mut cluster = Cluster::new();
    assert_eq!(unprotected(cluster.all.summaries()), [""; 0]);
    assert!(cluster.ask(1, "db", Some(PairRequest::WriteAlone)));
    cluster.pair().owner.report.resync = Some(45);
    assert_eq!(
        unprotected(cluster.all.summaries()),
        ["volume db cannot fail over, because the replica on s2 is 45% synced"]
    );
}

#[test]
fn a_verification_s_remaining_time_follows_its_rate() {
    for (percent, left) in [(0, None), (25, Some(180_000)), (100, Some(0))] {
        let replication = Replication {
            resync_percent: Some(percent),
            verifying_since: Some(UnixMillis(1000)),
            ..Replication::default()
        };
        assert_eq!(
            replication.verification_left(UnixMillis(61_000)),
            left.map(Duration::from_millis)
        );
    }
}
