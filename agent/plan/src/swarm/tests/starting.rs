use super::revive::lost;
use super::*;
use crate::spec::swarm::EngineRole;

#[test]
fn s4_an_engine_of_an_older_generation_starts_without_its_state() {
    let recovered = || lost().recovery(B, Progress::Done);
    let mut works = recovered().reported(B, EngineRole::Manager, Some("sb"));
    let leader_view = works.leader_view.as_mut().unwrap();
    leader_view.engines.get_mut(&B).unwrap().generation = 1;
    let mut newest = works.clone();
    newest.record.as_mut().unwrap().generation = 1;
    let mut lost_record = works.clone();
    lost_record.record = None;
    let mut half_demoted = lost().reported(B, EngineRole::Manager, Some("sb"));
    let value = Stopping {
        node: A,
        half_demoted: true,
    };
    half_demoted.records.stopping = Some(Indexed { value, index: 30 });
    for (case, scenario, cluster, start) in [
        ("it was never revived", &lost(), "S", Start::AsItIs),
        ("revived, and works elsewhere", &works, "S", Start::Anew),
        ("another Swarm's", &works, "T", Start::AsItIs),
        ("of the newest generation", &newest, "S", Start::AsItIs),
        ("of an unknown one", &lost_record, "S", Start::Anew),
        ("half demoted", &half_demoted, "S", Start::Anew),
        ("revived, not working yet", &recovered(), "S", Start::NotYet),
        (
            "being revived elsewhere",
            &lost().recovery(B, Progress::Begun),
            "S",
            Start::NotYet,
        ),
        (
            "being revived here",
            &lost().recovery(A, Progress::Begun),
            "S",
            Start::AsItIs,
        ),
    ] {
        let record = scenario.record.as_ref();
        let leader_view = scenario.leader_view.as_ref().unwrap();
        let found = may_start(cluster, A, record, &scenario.records, leader_view);
        assert_eq!(found, start, "{case}");
    }
}

#[test]
fn s4_ports_of_a_silent_engine_are_opened_only_for_the_newest_generation() {
    for (case, scenario, opened) in [
        ("never revived", lost(), true),
        (
            "revived elsewhere",
            lost().recovery(B, Progress::Done),
            false,
        ),
        (
            "being revived here",
            lost().recovery(A, Progress::Begun),
            false,
        ),
    ] {
        let record = scenario.record.as_ref();
        assert_eq!(is_newest(A, record, &scenario.records), opened, "{case}");
    }
}

#[test]
fn a_worker_follows_the_cluster_to_another_swarm() {
    let mut worker = blank(W).recorded("S").active(None, "sw");
    worker.engine.managers = vec!["10.0.0.1:2377".into()];
    worker = worker.with_record(Origin::Joined, "R", "sw");
    let leave = [SwarmStep::Leave { force: false }, SwarmStep::DeleteRecord];
    assert_eq!(worker.steps(), leave, "both have managers at this address");
}
