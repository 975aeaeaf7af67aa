use std::time::Duration;

use serde_json::json;
use swarmer_core::model::{NodeId, UnixMillis};

use super::super::Progress;
use super::super::tests::deploy;
use super::*;
use crate::spec::Spec;
use crate::spec::stack::Condition;
use crate::stacks::stack_changes::service_changes;
use crate::volumes::{self, Backup, Owner};

const DEADLINE: u64 = 600_000;

fn verdict(deadline: u64, accepts_failed_backup: bool) -> Verdict {
    Verdict {
        deadline: UnixMillis(deadline),
        accepts_failed_backup,
        ..Verdict::default()
    }
}

fn volumes() -> Volumes {
    let volume = Volume {
        owner: Some(Owner {
            node: NodeId::from(1),
            name: "s1".into(),
            mark: 7,
        }),
        stack: Some("shop".into()),
        ..Volume::default()
    };
    let volumes = ["db", "files"].map(|name| (name.to_owned(), volume.clone()));
    Volumes {
        volumes: volumes.into(),
    }
}

/// Plans a deploy in which `changed` gets another `key` of its container. The key `new` creates all services.
fn planned(changed: &str, key: &str, history: &History, volumes: &Volumes) -> Option<DeployBackup> {
    let spec = |volume: Option<&str>| {
        let mounts = Vec::from_iter(volume.map(|name| json!({ "Type": "volume", "Source": name })));
        json!({ "TaskTemplate": { "ContainerSpec": { "Image": "a:1", "Mounts": mounts } } })
    };
    let services = [
        ("db", Some("db")),
        ("web", Some("files")),
        ("migrate", None),
        ("worker", None),
    ];
    let needs = |name: &str, other: &str, condition| {
        (name.to_owned(), [(other.to_owned(), condition)].into())
    };
    let stack = Stack {
        name: "shop".into(),
        services: services
            .map(|(name, volume)| (name.to_owned(), Spec(spec(volume))))
            .into(),
        depends_on: [
            needs("web", "migrate", Condition::Completed),
            needs("migrate", "db", Condition::Healthy),
        ]
        .into(),
        ..Stack::default()
    };
    let changes = stack.services.iter().map(|(name, spec)| {
        let mut present = spec.clone();
        if name == changed {
            present["TaskTemplate"]["ContainerSpec"][key] = json!("other");
        }
        service_changes(name, (key != "new").then_some(&present), spec)
    });
    let plan = StackPlan {
        services: changes.collect(),
        ..StackPlan::default()
    };
    let deploy = NewDeploy {
        stack: &stack,
        plan: &plan,
        skipped: &BTreeSet::new(),
        history,
        volumes,
        begun: UnixMillis::ZERO,
    };
    deploy.backup(None)
}

fn deployed() -> History {
    let mut history = History::default();
    history.add(deploy(1, Progress::Done));
    history
}

#[test]
fn d5_a_migration_or_a_new_image_for_a_service_with_data_needs_a_backup() {
    for (changed, key, expected) in [
        ("", "", false),
        ("migrate", "User", true),
        ("db", "Image", true),
        ("db", "User", false),
        ("worker", "Image", false),
        ("", "new", true),
    ] {
        let backup = planned(changed, key, &deployed(), &volumes());
        assert_eq!(
            backup.map(|one| one.volumes.len()),
            expected.then_some(2),
            "{changed} {key}"
        );
    }
    assert_eq!(planned("", "new", &History::default(), &volumes()), None);
    assert_eq!(
        planned("migrate", "User", &deployed(), &Volumes::default()),
        None
    );
}

#[test]
fn a_volume_without_a_schedule_is_backed_up_only_if_the_deploy_endangers_it() {
    let mut all = volumes();
    for volume in all.volumes.values_mut() {
        volume.schedule.every = 0;
    }
    for (changed, expected) in [("migrate", "db"), ("web", "files")] {
        let backup = planned(changed, "Image", &deployed(), &all).unwrap();
        assert!(backup.volumes.iter().eq([expected]));
    }
}

fn finish(all: &mut Volumes, name: &str, failure: Option<&str>) {
    let volume = all.volumes.get_mut(name).unwrap();
    volume.backups.extend(failure.is_none().then(|| Backup {
        time: UnixMillis(5),
        snapshot: format!("{name}-0123456789"),
        paused: 0,
        asked: true,
        before_deploy: false,
        skipped_command: false,
    }));
    let failure = failure.map(|why| volumes::Failure {
        time: UnixMillis(5),
        why: why.to_owned(),
    });
    volume.end(VolumeJobKind::Backup, failure);
}

fn waiting(all: &mut Volumes) -> DeployBackup {
    let mut backup = planned("db", "Image", &deployed(), all).unwrap();
    for now in [0, 1] {
        backup.advance(all, UnixMillis(now), &verdict(DEADLINE, false));
    }
    assert!(!backup.is_over && backup.link(all).is_none());
    backup
}

#[test]
fn d5_a_deploy_waits_for_its_backup_and_links_to_it() {
    for is_retry in [false, true] {
        let mut all = volumes();
        let mut backup = DeployBackup {
            is_retry,
            ..waiting(&mut all)
        };
        for name in ["db", "files"] {
            assert!(!backup.is_over);
            finish(&mut all, name, None);
            backup.advance(&mut all, UnixMillis(6), &verdict(DEADLINE, false));
        }
        assert_eq!(backup.warning, None);
        assert_eq!(backup.link(&all).unwrap().ids, ["db-01234"]);
        assert_eq!(all.volumes["files"].backups[0].before_deploy, !is_retry);
        let expired = backup.link(&volumes()).unwrap();
        assert!(expired.time == Some(UnixMillis(5)) && expired.ids.is_empty());
    }
}

#[test]
fn d5_a_deploy_stops_if_its_backup_fails_or_outlasts_its_timeout() {
    let deploy = verdict(DEADLINE, false);
    for (failure, end, why) in [
        (Some("the disk is full"), DEADLINE - 1, "the disk is full"),
        (None, DEADLINE, "the backup took longer than"),
    ] {
        let mut all = volumes();
        let mut backup = waiting(&mut all);
        finish(&mut all, "files", None);
        backup.advance(&mut all, UnixMillis(DEADLINE - 2), &deploy);
        assert!(matches!(backup.step(false), Some(RolloutStep::Wait(_))));
        if failure.is_some() {
            finish(&mut all, "db", failure);
        }
        backup.advance(&mut all, UnixMillis(end), &deploy);
        let Some(RolloutStep::Fail(failure)) = backup.step(end == DEADLINE) else {
            panic!("the deploy has not stopped: {why}");
        };
        assert!(failure.reason.contains(&format!("of db ({why}")));
        assert_eq!(failure.timed_out, end == DEADLINE);
        assert!(backup.times.is_empty() && !all.volumes["files"].backups[0].before_deploy);
    }
}

#[test]
fn d5_an_accepted_failure_of_the_backup_only_warns() {
    for (now, deadline) in [(LONGEST_WAIT, DEADLINE), (Duration::from_secs(10), 40_000)] {
        let mut all = volumes();
        let mut backup = waiting(&mut all);
        finish(&mut all, "db", Some("the disk is full"));
        backup.advance(
            &mut all,
            UnixMillis::ZERO + now - Duration::from_millis(1),
            &verdict(deadline, true),
        );
        assert!(!backup.is_over);
        backup.advance(&mut all, UnixMillis::ZERO + now, &verdict(deadline, true));
        assert_eq!(backup.link(&all), Some(BackupLink::default()));
        let warning = backup.warning.unwrap();
        assert!(
            warning.contains("files (the backup took longer than"),
            "{warning}"
        );
        assert!(warning.contains("db (the disk is full)"), "{warning}");
    }
}

#[test]
fn a_slow_backup_continues_unless_it_would_delay_a_new_volume() {
    for creates_volumes in [false, true] {
        let mut all = volumes();
        let mut backup = DeployBackup {
            creates_volumes,
            ..waiting(&mut all)
        };
        all.volumes.get_mut("db").unwrap().job = Some((VolumeJobKind::Backup, 1));
        backup.advance(
            &mut all,
            UnixMillis::ZERO + LONGEST_WAIT,
            &verdict(DEADLINE, true),
        );
        assert_eq!(all.volumes.values().any(is_busy), !creates_volumes);
    }
}

#[test]
fn a_deploy_cancels_no_move() {
    let mut all = volumes();
    let request = Some(VolumeRequest::Move(NodeId::from(2)));
    all.volumes
        .get_mut("files")
        .unwrap()
        .request
        .clone_from(&request);
    let mut backup = waiting(&mut all);
    assert_eq!(all.volumes["db"].request, None);
    backup.advance(
        &mut all,
        UnixMillis::ZERO + LONGEST_WAIT / 2,
        &verdict(DEADLINE, true),
    );
    finish(&mut all, "db", None);
    backup.advance(
        &mut all,
        UnixMillis::ZERO + LONGEST_WAIT / 2 + Duration::from_millis(1),
        &verdict(DEADLINE, true),
    );
    assert!(backup.warning.unwrap().contains("files (another operation"));
    assert_eq!(all.volumes["files"].request, request);
}
