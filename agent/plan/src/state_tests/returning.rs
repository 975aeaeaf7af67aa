//! Which unreachable members stay, and which removed ones may join again.

use swarmer_core::model::{LeaseEvent, Member, NodeId, Op, RemovalReason, Role, UnixMillis};
use swarmer_core::state::test_harness::{TestState, join, member};

use crate::membership::returning::{AbsentNodes, Readmission, is_awaited};
use crate::spec::Node;
use crate::volumes::{Owner, VOLUMES, Volume, Volumes};

const fn id(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

fn failed(test: &mut TestState, number: u128) -> Member {
    test.lease(number, 1, LeaseEvent::Failed);
    Member::clone(test.state.member(id(number)).unwrap())
}

#[test]
fn l5_a_server_stays_unless_it_was_replaced_or_its_removal_lowers_the_quorum() {
    for (voters, dead, stays) in [
        (1..=3, 1..=1, true),
        (2..=4, 1..=1, false),
        (1..=4, 1..=1, false),
        (1..=5, 1..=1, true),
        (1..=5, 1..=2, false),
    ] {
        let mut test = TestState::formed();
        for (number, name, key) in [(4, "n4", 4), (5, "n5", 5)] {
            test.does(join(member(number, name, key)));
            test.lease(number, 1, LeaseEvent::Held);
        }
        let dead: Vec<Member> = dead.map(|number| failed(&mut test, number)).collect();
        let voters = voters.map(id).collect();
        assert_eq!(
            is_awaited(&test.state, &dead[0], &voters),
            stays,
            "{} of {voters:?}",
            dead.len()
        );
    }
}

#[test]
fn l5_a_worker_stays_while_it_owns_a_volume() {
    let mut test = TestState::formed();
    test.does(join(Member {
        role: Role::Worker,
        ..member(9, "w", 9)
    }));
    let worker = failed(&mut test, 9);
    for (owner, stays) in [(9, true), (1, false)] {
        let owner = Some(Owner {
            node: id(owner),
            name: String::new(),
            mark: 1,
        });
        let mut volumes = Volumes::default();
        volumes.volumes.insert(
            "db".into(),
            Volume {
                owner,
                ..Volume::default()
            },
        );
        test.does(VOLUMES.put(Some(&volumes), None).unwrap());
        assert_eq!(is_awaited(&test.state, &worker, &[id(1)].into()), stays);
    }
}

#[test]
fn t14_only_a_node_that_timed_out_and_was_neither_barred_nor_replaced_may_join_again() {
    let mut test = TestState::formed();
    let mut absent = AbsentNodes::default();
    let second = failed(&mut test, 2);
    let third = failed(&mut test, 3);
    absent.add(&third);
    assert_eq!(
        absent.readmission(&test.state, id(3)),
        Readmission::Unknown,
        "it is still a member"
    );
    for number in [2, 3] {
        test.does(Op::MemberRemove(
            id(number),
            RemovalReason::SilentForTooLong,
        ));
    }
    absent.prune(&test.state);
    assert_eq!(absent.readmission(&test.state, id(3)), Readmission::Granted);
    assert_eq!(
        absent.readmission(&test.state, id(2)),
        Readmission::Barred,
        "an older version has removed it"
    );

    absent.add(&second).is_barred = true;
    absent.add(&second);
    assert_eq!(absent.readmission(&test.state, id(2)), Readmission::Barred);
    assert!(absent.find("n2").is_none() && absent.find("N3").is_some());

    test.does(join(member(7, "n3", 7)));
    assert_eq!(absent.readmission(&test.state, id(3)), Readmission::Barred);
    absent.prune(&test.state);
    test.does(Op::MemberRemove(id(7), RemovalReason::Asked));
    assert_eq!(
        absent.readmission(&test.state, id(3)),
        Readmission::Barred,
        "its replacement has gone too"
    );
}

#[test]
fn labels_follow_a_node_that_returns_but_not_its_replacement() {
    use crate::swarm::node_settings::{NODE_SETTINGS, Step, is_urgent, steps};
    use crate::swarm::{NODES, NodeEntry, Nodes};
    let listed = [Node(
        serde_json::json!({ "ID": "n", "Spec": { "Labels": { "gpu": "yes", "volume.db": "here" } } }),
    )];
    let entry = NodeEntry {
        swarm: "n".into(),
        name: "n3".into(),
        address: String::new(),
    };
    let nodes = |number| {
        NODES
            .put(
                Some(&Nodes {
                    nodes: [(id(number), entry.clone())].into(),
                }),
                None,
            )
            .unwrap()
    };
    for is_returning in [true, false] {
        let mut test = TestState::formed();
        test.does(nodes(3));
        // The Swarm has no leader from the node's failure until its return.
        let Some(Step::Save(_, mut settings)) = steps(&test.state, &listed).unwrap().pop() else {
            panic!("the labels are not saved");
        };
        assert_eq!(Vec::from_iter(settings.labels.keys()), ["gpu"]);
        assert!(!is_urgent(&test.state));
        failed(&mut test, 3);
        assert!(is_urgent(&test.state));
        settings.is_returning = is_returning;
        settings.node = "removed".into();
        test.does(
            NODE_SETTINGS
                .named(&id(3).to_string())
                .put(Some(&settings), None)
                .unwrap(),
        );
        test.does(join(member(7, "n3", 7)));
        test.lease(7, 1, LeaseEvent::Held);
        test.does(nodes(7));
        let expected = if is_returning {
            Step::Apply(id(3), "n".into(), settings)
        } else {
            Step::Delete(id(3))
        };
        assert_eq!(steps(&test.state, &listed).unwrap().pop(), Some(expected));
    }
}

#[test]
fn a_cancelled_leave_is_reported_until_the_node_is_activated() {
    use crate::swarm::node_settings::{NODE_SETTINGS, Step, cancelled_leaves, steps};
    use crate::swarm::{NODES, NodeEntry, Nodes};
    let entry = NodeEntry {
        swarm: "n".into(),
        name: "n3".into(),
        address: String::new(),
    };
    let nodes = [(id(3), entry)].into();
    let mut test = TestState::formed();
    test.does(NODES.put(Some(&Nodes { nodes }), None).unwrap());
    for (boot, event, availability, is_reported) in [
        (1, LeaseEvent::Held, "active", false),
        (1, LeaseEvent::Leaving, "drain", false),
        (2, LeaseEvent::Held, "drain", true),
        (3, LeaseEvent::Held, "drain", true),
        (3, LeaseEvent::Held, "active", false),
        // The operator drains the node.
        (3, LeaseEvent::Held, "drain", false),
    ] {
        test.lease(3, boot, event);
        let listed = [Node(
            serde_json::json!({ "ID": "n", "Spec": { "Availability": availability } }),
        )];
        if let Some(Step::Save(node, settings)) = steps(&test.state, &listed).unwrap().pop() {
            let record = NODE_SETTINGS.named(&node.to_string());
            test.does(record.put(Some(&settings), None).unwrap());
        }
        let expected = Vec::from_iter(is_reported.then_some("n3"));
        assert_eq!(
            cancelled_leaves(&test.state),
            expected,
            "{boot} {availability}"
        );
    }
}

#[test]
fn e2_old_servers_do_not_decide_about_the_nodes_of_a_recovered_cluster() {
    let epoch = |number, id| swarmer_core::state::epoch::Epoch {
        number,
        time: UnixMillis::ZERO,
        id,
    };
    let decides = crate::membership::returning::has_authority;
    assert!(decides(epoch(1, 1), epoch(1, 1)) && decides(epoch(1, 1), epoch(0, 0)));
    assert!(!decides(epoch(0, 0), epoch(1, 1)) && !decides(epoch(1, 2), epoch(1, 1)));
}
