//! A volume that is older than its newest backup.

use swarmer_core::model::UnixMillis;

use super::*;

#[test]
fn v6_only_a_lower_counter_under_the_same_mark_is_a_rollback() {
    for (mark, found, is_suspect) in [
        (7, Some(4), true),
        (7, Some(5), false),
        (7, Some(6), false),
        (7, None, false),
        (8, Some(0), false),
    ] {
        let mut world = World::settled();
        world.volume.backup_counter = Some(BackupCounter { mark, number: 5 });
        world.data(1, "db").backup_counter = found;
        assert_eq!(
            world.next() == Next::Start(Job::Label),
            is_suspect,
            "{mark} {found:?}"
        );
    }
}

#[test]
fn v6_a_rolled_back_volume_waits_for_the_operator_s_choice() {
    let mut world = World::settled();
    world.volume.is_rolled_back = true;
    world.volume.stopped = true;
    for request in [
        None,
        Some(VolumeRequest::Backup),
        Some(VolumeRequest::Move(W2)),
        Some(VolumeRequest::Evacuate(Vec::new())),
    ] {
        world.volume.request = request;
        world.says("older than its newest backup");
    }
    world.volume.request = Some(VolumeRequest::Move(W1));
    world.starts(Job::AcceptRollback);
    world.volume.request = Some(VolumeRequest::Restore {
        time: UnixMillis::ZERO,
        to: None,
        lost: false,
    });
    assert!(matches!(
        world.next(),
        Next::Start(Job::Restore { to: W1, .. })
    ));
}

#[test]
fn choosing_the_data_of_a_node_that_is_still_paused_succeeds() {
    let mut world = World::settled();
    for node in &mut world.nodes {
        node.swarm["Spec"]["Availability"] = json!("pause");
    }
    world.volume.request = Some(VolumeRequest::Move(W1));
    assert!(matches!(
        world.next(),
        Next::Start(Job::Move { to: W1, .. })
    ));
    world.volume.request = Some(VolumeRequest::Move(W2));
    world.says("does not accept new tasks");
}
