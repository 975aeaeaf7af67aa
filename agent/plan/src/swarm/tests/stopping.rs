use super::*;

fn stop(node: NodeId) -> Stopping {
    Stopping {
        node,
        half_demoted: false,
    }
}

impl Scenario {
    /// The engine of `node` was announced to stop, which its agent has known for so long.
    fn stops(mut self, node: NodeId, known_for: Duration) -> Self {
        let value = stop(node);
        self.records.stopping = Some(Indexed { value, index: 30 });
        self.stopping = Some(known_for);
        self
    }
}

#[test]
fn s3_a_leader_is_demoted_before_its_engine_stops_while_all_managers_work() {
    let of = |others: Vec<SwarmNode>| leader_plan(others).swarm.unwrap();
    let three = of(vec![manager("sb", 2), manager("sc", 3), worker("sw", 9)]);
    let mut unreachable = three.clone();
    let mut led_by_b = three.clone();
    unreachable.nodes[2].reachable = false;
    led_by_b.nodes[0].leader = false;
    led_by_b.nodes[1].leader = true;
    for (case, swarm, must) in [
        ("all work", &three, true),
        ("one can't be reached", &unreachable, false),
        ("another leads", &led_by_b, false),
        ("two managers", &of(vec![manager("sb", 2)]), true),
        ("it is the only one", &of(vec![worker("sb", 2)]), false),
    ] {
        assert_eq!(must_hand_over(swarm, "sa"), must, "{case}");
    }
}

#[test]
fn s3_one_engine_at_a_time_is_demoted_for_its_stop() {
    let held = |node| leader_plan(vec![]).stops(node, LONG);
    let free = leader_plan(vec![]);
    let mine = held(A);
    let others = held(B);
    let mut failed = held(B);
    let mut removed = held(B);
    failed.members.get_mut(&B).unwrap().status = MemberStatus::Failed;
    removed.members.remove(&B);
    for (case, scenario, expected) in [
        ("nobody's stops", &free, Ok(0)),
        ("its own", &mine, Ok(30)),
        ("another's", &others, Err(B)),
        ("another's, which never came back", &failed, Ok(30)),
        ("that of a removed server", &removed, Ok(30)),
    ] {
        let next = scenario.records.announce_stop(stop(A), &scenario.members);
        assert_eq!(next.map(|next| next.index), expected, "{case}");
    }
}

#[test]
fn a_server_is_promoted_only_when_its_engine_is_back() {
    let scenario = leader_plan(vec![worker("sb", 2), manager("sc", 3)]);
    assert_eq!(scenario.steps(), [SwarmStep::Promote("sb".into())]);
    let stops = scenario.stops(B, Duration::ZERO).settled();
    assert_eq!(stops.steps(), [], "it would stop as the leader again");
}

#[test]
fn an_engine_that_still_answers_after_a_while_is_back() {
    let end = vec![SwarmStep::EndStop(30)];
    for (case, node, known_for, steps) in [
        ("it may not have stopped yet", A, 9, vec![]),
        ("it runs again", A, 11, end),
        ("another's", B, 11, vec![]),
    ] {
        let scenario = leader_plan(vec![manager("sb", 2), manager("sc", 3)]);
        let scenario = scenario.stops(node, Duration::from_secs(known_for));
        assert_eq!(scenario.steps(), steps, "{case}");
    }
    let mut changing = leader_plan(vec![]).stops(A, LONG);
    changing
        .records
        .stopping
        .as_mut()
        .unwrap()
        .value
        .half_demoted = true;
    assert_eq!(changing.steps(), [], "it has no worker's certificate yet");
}
