//! Managers that others look for at an old address.

use super::*;

#[test]
fn engines_that_look_for_lost_managers_are_sent_to_a_living_one() {
    let mut worker = blank(W).recorded("S").active(None, "sw");
    worker.record = Some(local_record(Origin::Joined, "S", "sw"));
    worker.engine.managers = vec!["10.0.0.2:2377".into(), "10.0.0.3:2377".into()];
    let offer = worker.offer.as_mut().unwrap();
    offer.gone = vec!["10.0.0.2".into(), "10.0.0.3".into()];
    let to = |last: u8| std::net::Ipv4Addr::new(10, 0, 0, last);
    let forward = |lost: &[u8], ports| {
        [SwarmStep::Forward(
            lost.iter()
                .map(|last| (to(*last), (to(1), ports)))
                .collect(),
        )]
    };
    worker.worker = false;
    assert_eq!(worker.steps(), [], "a server may be promoted, like b and c");
    worker.worker = true;
    assert_eq!(worker.steps(), forward(&[2, 3], ForwardedPorts::Management));
    let mut b_is_promoted = worker.clone();
    b_is_promoted
        .offer
        .as_mut()
        .unwrap()
        .remotes
        .push("10.0.0.2:2377".into());
    assert_eq!(
        b_is_promoted.steps(),
        forward(&[3], ForwardedPorts::Management)
    );
    worker.members.get_mut(&B).unwrap().status = MemberStatus::Failed;
    worker.members.remove(&C);
    assert_eq!(worker.steps(), forward(&[2, 3], ForwardedPorts::Both));
    worker.engine.managers = vec!["10.0.0.1:2377".into()];
    assert_eq!(worker.steps(), [], "it has found the living one");
}

#[test]
fn a_manager_is_found_at_its_new_address() {
    let mut moved = leader_plan(vec![manager("sb", 2), manager("sc", 3)]);
    moved.members.get_mut(&B).unwrap().address = [10, 0, 0, 7].into();
    let address_of = |id| moved.members.get(&id).map(|member| member.address);
    let offer = moved.records.offer(W, address_of).unwrap();
    assert_eq!(offer.moved, [("10.0.0.2".into(), "10.0.0.7".into())].into());
    assert!(offer.remotes.contains(&"10.0.0.7:2377".to_owned()));
    let at = |last: u8| std::net::Ipv4Addr::new(10, 0, 0, last);
    let forward =
        |from, to| SwarmStep::Forward([(at(from), (at(to), ForwardedPorts::Both))].into());
    moved.offer = Some(offer);
    assert!(moved.steps().contains(&forward(2, 7)));
    moved.me = B;
    assert!(!moved.steps().contains(&forward(2, 7)), "that is its own");
    moved.me = A;
    moved.members.get_mut(&C).unwrap().address = [10, 0, 0, 2].into();
    assert!(!moved.steps().contains(&forward(2, 7)), "c has it now");
}

/// An engine whose first attempt goes to the former address can stay outside the gossip for good.
#[test]
fn a_former_address_is_forwarded_before_a_new_engine_joins() {
    let mut new = blank(W).recorded("S");
    new.offer.as_mut().unwrap().moved = [("10.9.9.9".into(), "10.0.0.1".into())].into();
    let steps = new.steps();
    assert!(
        matches!(steps[..], [SwarmStep::Forward(_), .., SwarmStep::Join(_)]),
        "{steps:?}"
    );
}

#[test]
fn s4_the_only_manager_saves_its_state_and_recovers_at_its_new_address() {
    let mut moved = copied().replaced(C);
    moved.record = Some(local_record(Origin::Created, "S", "sa"));
    moved.engine.local = EngineState::Error;
    moved.engine.error = "listen tcp 10.0.0.9:2377: bind: cannot assign requested address".into();
    assert_eq!(
        moved.refusal(),
        Some(Refusal::NoState),
        "other managers may have newer state"
    );
    moved
        .records
        .managers
        .as_mut()
        .unwrap()
        .value
        .managers
        .retain(|node, _| node == "sa");
    assert_eq!(moved.see(may_recover), Ok(Source::Copy));
    moved.records.recovery = Some(moved.records.next_recovery(
        &moved.members[&A],
        Source::Copy,
        ClusterTime(990_000),
    ));
    moved.fenced = true;
    assert_eq!(
        moved.steps(),
        [
            SwarmStep::Snapshot("S".into()),
            SwarmStep::Leave { force: true }
        ]
    );
}
