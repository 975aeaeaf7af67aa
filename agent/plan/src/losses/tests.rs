use swarmer_core::model::{Operator, UnixMillis};
use swarmer_core::state::epoch::Epoch;

use super::*;
use crate::deploys::{Deploy, Progress};
use crate::registry::{Algorithm, ManifestRecord, TagRecord};
use crate::volumes::{Owner, Volume};

const SURVIVOR: NodeId = NodeId::from_u128(1);
const LOST: NodeId = NodeId::from_u128(2);

fn volume(node: NodeId, service: &str) -> Volume {
    let backup = |time: u64| Backup {
        time: UnixMillis(time),
        snapshot: time.to_string(),
        paused: 0,
        asked: false,
        before_deploy: false,
        skipped_command: false,
    };
    let name = "s".to_owned();
    Volume {
        owner: Some(Owner {
            node,
            name,
            mark: 0,
        }),
        services: [service.to_owned()].into(),
        backups: [1, 2, 3].map(backup).into(),
        ..Volume::default()
    }
}

fn deploy(number: u64, kept: &[NodeId]) -> Deploy {
    Deploy {
        number,
        begun: UnixMillis::ZERO,
        by: String::new(),
        operator: Operator::Root,
        back_to: None,
        content: String::new(),
        size: 0,
        kept: kept.iter().copied().collect(),
        carrier: LOST,
        images: BTreeMap::new(),
        changes: Vec::new(),
        jobs: Vec::new(),
        progress: Progress::Done,
        ran: true,
    }
}

/// `db` and `log` are one group on the lost node. `cache` is on the survivor.
fn found(incomplete: &[(&str, u64)], progress: &AfterRecovery) -> Losses {
    let volumes = [
        ("cache", SURVIVOR, "web"),
        ("db", LOST, "db"),
        ("log", LOST, "db"),
    ];
    let volumes = volumes.map(|(name, node, service)| (name.to_owned(), volume(node, service)));
    let volumes = Volumes {
        volumes: volumes.into(),
    };
    let mut backups = BackupStates::default();
    for (name, time) in incomplete {
        backups.edit(name, &volumes.volumes[*name], |state| {
            state.health.incomplete.extend([UnixMillis(*time)])
        });
    }
    let history = |removed| History {
        deploys: vec![deploy(1, &[LOST, SURVIVOR]), deploy(2, &[LOST])],
        removed,
    };
    losses(LossesInput {
        members: &[SURVIVOR].into(),
        progress: Some(progress),
        volumes: &volumes,
        backups: &backups,
        histories: &[
            ("old".to_owned(), history(Some(UnixMillis(1)))),
            ("shop".to_owned(), history(None)),
        ]
        .into(),
        images: Some(Vec::new()),
    })
}

fn searched() -> AfterRecovery {
    AfterRecovery {
        is_searched: true,
        ..AfterRecovery::default()
    }
}

#[test]
fn a_lost_volume_is_listed_with_the_newest_backup_that_is_complete_for_its_group() {
    for (incomplete, expected) in [
        (&[][..], Some(3)),
        (&[("cache", 3)][..], Some(3)),
        (&[("log", 3)][..], Some(2)),
        (&[("log", 3), ("db", 2)][..], Some(1)),
        (&[("db", 1), ("db", 2), ("db", 3)][..], None),
    ] {
        let volumes = found(incomplete, &searched()).volumes;
        let times = volumes.iter().map(|volume| {
            (
                volume.name.as_str(),
                volume.backup.as_ref().map(|backup| backup.time),
            )
        });
        assert_eq!(
            times.collect::<Vec<_>>(),
            ["db", "log"].map(|name| (name, expected.map(UnixMillis))),
            "{incomplete:?}"
        );
    }
}

#[test]
fn the_list_is_final_when_the_backups_of_the_lost_volumes_are_checked() {
    assert!(!found(&[], &AfterRecovery::default()).is_final);
    let mut progress = searched();
    progress.unchecked.insert("cache".to_owned());
    assert!(found(&[], &progress).is_final);
    progress.unchecked.insert("log".to_owned());
    assert!(
        found(&[], &progress)
            .volumes
            .iter()
            .all(|volume| !volume.is_checked)
    );
}

#[test]
fn a_deploy_is_lost_if_no_member_has_it_and_its_stack_exists() {
    assert_eq!(
        found(&[], &searched()).deploys,
        [("shop".to_owned(), vec![2])].into()
    );
}

#[test]
fn an_image_is_lost_with_a_layer_of_any_of_its_platforms() {
    let digest = |byte: u8| Digest::new(Algorithm::Sha256, &[byte; 32]);
    let mut repository = Repository::default();
    for (manifest, needs, tag) in [(1, 10, None), (2, 1, Some("multi")), (3, 11, Some("plain"))] {
        let record = ManifestRecord {
            media_type: String::new(),
            size: 0,
            content: 0,
            pushed: 0,
            needs: vec![digest(needs)],
            subject: None,
            own_name: true,
            built: None,
        };
        repository.manifests.insert(digest(manifest), record);
        repository
            .tags
            .extend(tag.map(|tag| (tag.to_owned(), TagRecord::new(digest(manifest), 0))));
    }
    let repositories = [("app".to_owned(), repository)].into();
    for (lost, expected) in [
        (10, "app:multi"),
        (3, "app:plain"),
        (11, "app:plain"),
        (99, ""),
    ] {
        assert_eq!(
            lost_images(&repositories, &[digest(lost)].into()).join(" "),
            expected
        );
    }
}

#[test]
fn i1_only_a_new_recovery_with_one_server_allows_a_single_replica() {
    let epoch = |number| Epoch {
        number,
        ..Epoch::default()
    };
    let mut progress = AfterRecovery::default().in_epoch(epoch(1), 1);
    assert!(!progress.has_second_server);
    progress.has_second_server = true;
    progress.is_searched = true;
    progress.unchecked.insert("db".to_owned());
    assert_eq!(progress.clone().in_epoch(epoch(1), 1), progress);
    assert!(progress.clone().in_epoch(epoch(2), 2).has_second_server);
    let again = progress.in_epoch(epoch(2), 1);
    assert!(!again.has_second_server && !again.is_searched && again.unchecked.contains("db"));
}

#[test]
fn a_repository_needs_its_configuration_and_a_key() {
    for (files, expected) in [
        ("config keys/1", true),
        ("config data/1", false),
        ("keys/1", false),
    ] {
        let files = files.split(' ').map(str::to_owned).collect();
        assert_eq!(can_be_opened(&files), expected, "{files:?}");
    }
}
