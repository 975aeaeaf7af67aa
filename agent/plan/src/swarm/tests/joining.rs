use super::*;

#[test]
fn a_join_is_aborted_at_once_if_its_manager_or_its_swarm_is_gone() {
    let abort = vec![SwarmStep::Leave { force: false }, SwarmStep::DeleteRecord];
    for (swarm, manager, node, expected) in [
        ("S", "10.0.0.1:2377", "", vec![]),
        ("S", "10.0.0.7:2377", "", abort.clone()),
        ("lost", "10.0.0.1:2377", "", abort),
        ("S", "10.0.0.7:2377", "has-joined", vec![]),
    ] {
        let mut joining = blank(W)
            .recorded("S")
            .with_record(Origin::Joined, swarm, node);
        joining.engine.local = EngineState::Pending;
        joining.engine.managers = vec![manager.into()];
        assert_eq!(joining.steps(), expected, "{swarm} {manager} {node}");
    }
}

#[test]
fn a_failed_join_is_aborted_but_a_failing_manager_stays() {
    let mut stuck = blank(W).recorded("S").with_record(Origin::Joined, "S", "");
    stuck.engine.local = EngineState::Pending;
    assert_eq!(stuck.steps(), [], "it gets its time");
    stuck.unchanged = LONG;
    assert_eq!(
        stuck.steps(),
        [SwarmStep::Leave { force: false }, SwarmStep::DeleteRecord]
    );
    stuck.record = Some(local_record(Origin::Joined, "S", "sw"));
    assert_eq!(
        stuck.steps(),
        [],
        "once it had joined it waits for its managers"
    );
    let mut broken = blank(B)
        .recorded("S")
        .with_record(Origin::Joined, "S", "sb");
    broken.engine.local = EngineState::Error;
    broken.engine.node = "sb".into();
    broken.unchanged = LONG;
    broken.offer.as_mut().unwrap().node = Some("sb".into());
    assert_eq!(broken.steps(), [], "the managers still count on its data");
    broken.offer.as_mut().unwrap().node = None;
    assert_eq!(
        broken.steps(),
        [],
        "it was never on their list: no evidence"
    );
    broken.record.as_mut().unwrap().listed = true;
    assert_eq!(
        broken.steps(),
        [SwarmStep::Leave { force: false }, SwarmStep::DeleteRecord]
    );
}
