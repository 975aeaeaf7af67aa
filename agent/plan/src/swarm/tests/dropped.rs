use super::*;
use crate::spec::swarm::EngineRole;

/// B's engine was a manager, which the Swarm has removed. A's engine leads.
fn returned_server() -> Scenario {
    let mut scenario = blank(B).recorded("S").active(None, "sb");
    scenario.records = leader_plan(Vec::new()).records;
    scenario.record = Some(LocalRecord {
        listed: true,
        ..local_record(Origin::Joined, "S", "sb")
    });
    scenario.engine.manager = true;
    scenario.unlisted = LONG;
    let engine = ReportedEngine {
        role: EngineRole::Manager,
        node: Some("sa".into()),
        generation: 0,
    };
    scenario.leader_view = Some(LeaderView {
        engines: [(A, engine)].into(),
        ..LeaderView::default()
    });
    scenario
}

fn fail(scenario: &mut Scenario, cluster: &str, has_expired: bool) {
    scenario.engine = EngineInfo {
        local: EngineState::Error,
        certificate: Some(StoredCertificate {
            cluster: cluster.into(),
            has_expired,
        }),
        ..EngineInfo::default()
    };
}

fn list_again(scenario: &mut Scenario) {
    scenario.records = leader_plan(vec![manager("sb", 2)]).records;
}

#[test]
fn s2_a_manager_leaves_by_force_only_if_a_working_swarm_has_dropped_it() {
    type Change = fn(&mut Scenario);
    let cases: [(&str, Change, bool); 9] = [
        ("removed", |_| {}, true),
        (
            "removed, and failed",
            |scenario| fail(scenario, "S", false),
            true,
        ),
        (
            "failed in another Swarm",
            |scenario| fail(scenario, "other", true),
            false,
        ),
        ("still a node", list_again, false),
        (
            "failed, and still a node",
            |scenario| {
                list_again(scenario);
                fail(scenario, "S", false);
            },
            false,
        ),
        (
            "expired",
            |scenario| {
                list_again(scenario);
                fail(scenario, "S", true);
            },
            true,
        ),
        (
            "no other manager works",
            |scenario| scenario.leader_view = Some(LeaderView::default()),
            false,
        ),
        (
            "another node",
            |scenario| scenario.engine.node = "other".into(),
            false,
        ),
        (
            "never recorded",
            |scenario| scenario.record.as_mut().unwrap().listed = false,
            false,
        ),
    ];
    for (name, change, leaves) in cases {
        let mut scenario = returned_server();
        change(&mut scenario);
        assert_eq!(
            scenario.steps().contains(&SwarmStep::Leave { force: true }),
            leaves,
            "{name}"
        );
    }
    let server = returned_server();
    let start = may_start(
        "S",
        B,
        server.record.as_ref(),
        &server.records,
        server.leader_view.as_ref().unwrap(),
    );
    assert_eq!(start, Start::Anew);
}

#[test]
fn a_removed_worker_that_waits_for_its_managers_joins_again() {
    let mut worker = blank(W).recorded("S").active(None, "sw");
    worker.record = Some(LocalRecord {
        listed: true,
        ..local_record(Origin::Joined, "S", "sw")
    });
    worker.engine.local = EngineState::Pending;
    worker.unlisted = LONG;
    assert_eq!(worker.steps()[0], SwarmStep::Leave { force: false });
    worker.offer.as_mut().unwrap().node = Some("sw".into());
    assert_eq!(worker.steps(), []);
}
