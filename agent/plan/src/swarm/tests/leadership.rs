use super::*;

#[test]
fn s3_an_older_leader_is_demoted_only_while_all_managers_work() {
    let old = "20.10.24+dfsg1";
    let new = "26.1.5+dfsg1";
    let with = |engines: &[&str]| {
        let nodes = engines.iter().enumerate().map(|(at, engine)| SwarmNode {
            leader: at == 0,
            engine: (*engine).to_owned(),
            ..manager(&format!("s{at}"), u8::try_from(at).unwrap())
        });
        SwarmView {
            nodes: nodes.chain([worker("w", 9)]).collect(),
            ..SwarmView::default()
        }
    };
    let mut unreachable = with(&[old, new, old]);
    let mut down = with(&[old, new, old]);
    unreachable.nodes[2].reachable = false;
    down.nodes[1].ready = false;
    for (case, swarm, expected) in [
        ("one is newer", with(&[old, new, old]), "s0 hands over"),
        ("the newest leads", with(&[new, old, old]), "fine"),
        ("all are the same", with(&[old, old, old]), "fine"),
        ("one can't be reached", unreachable, "not now"),
        ("one is not ready", down, "not now"),
        ("one would be left", with(&[old, new]), "not now"),
        ("unknown versions", with(&["", "", ""]), "fine"),
        ("nobody leads", SwarmView::default(), "not now"),
        ("five", with(&[old, new, new, old, old]), "s0 hands over"),
    ] {
        let found = match leadership(&swarm) {
            Leadership::IsNewest => "fine".to_owned(),
            Leadership::MustStay => "not now".to_owned(),
            Leadership::Outdated(leader) => format!("{} hands over", leader.id),
        };
        assert_eq!(found, expected, "{case}");
    }
}

#[test]
fn engines_versions_are_compared_by_their_numbers() {
    let sorted = [
        "",
        "9.0.0",
        "20.10.5",
        "20.10.24+dfsg1",
        "26.1.5",
        "27.0.0-rc.1",
    ];
    let sorted = sorted.map(EngineVersion::of);
    assert!(sorted.is_sorted_by(|one, next| one < next), "{sorted:?}");
}

#[test]
fn s3_an_engine_is_not_demoted_if_it_could_not_return() {
    let mut swarm = leader_plan(vec![manager("sb", 2), manager("sc", 3), worker("sw", 9)])
        .swarm
        .unwrap();
    swarm.nodes[2].reachable = false;
    for (case, remembered, may) in [
        ("it has created the Swarm", "", true),
        ("a manager that works", "10.0.0.2:2377", true),
        ("one that can't be reached", "10.0.0.3:2377", false),
        ("one that was replaced", "10.0.0.7:2377", false),
        ("a worker", "10.0.0.9:2377", false),
        ("itself", "10.0.0.1:2377", false),
    ] {
        assert_eq!(may_return(&swarm, "sa", remembered), may, "{case}");
    }
}
