//! The catalog by example: rows, look-ups, indexes and refusals.

use super::super::test_harness::{
    TestState, check, deregister, node, put, register, service, update,
};
use crate::model::{CheckStatus, NodeRow, Op, Refusal, Registration, Reply, Topic};

fn web(test: &mut TestState, node_name: &str, id: &str, tags: &[&str]) {
    let reply = test.does(register(
        node(node_name, "192.0.2.1"),
        vec![service(id, "Web", tags)],
        vec![check(&format!("{id}-up"), id, CheckStatus::Passing)],
    ));
    assert_eq!(reply, Reply::Done);
}

#[test]
fn instances_are_sorted_and_have_the_checks_of_their_node_and_their_own() {
    let mut test = TestState::formed();
    for (node_name, id) in [("b", "web-2"), ("A", "web-1"), ("b", "web-1")] {
        web(&mut test, node_name, id, &[]);
    }
    test.does(register(
        node("b", "192.0.2.1"),
        vec![],
        vec![check("disk", "", CheckStatus::Warning)],
    ));
    let seen: Vec<_> = test
        .state
        .catalog()
        .instances("wEB")
        .iter()
        .map(|instance| {
            let checks: Vec<_> = instance
                .checks
                .iter()
                .map(|row| row.check_id.clone())
                .collect();
            (
                instance.node.name.clone(),
                instance.service.id.clone(),
                checks.join(" "),
            )
        })
        .collect();
    let expected = [
        ("A", "web-1", "web-1-up"),
        ("b", "web-1", "disk web-1-up"),
        ("b", "web-2", "disk web-2-up"),
    ];
    assert_eq!(
        seen,
        expected.map(|(a, b, c)| (a.to_owned(), b.to_owned(), c.to_owned()))
    );
}

#[test]
fn names_keep_their_case_and_tags_are_a_union() {
    let mut test = TestState::formed();
    web(&mut test, "a", "1", &["v1", "eu"]);
    test.does(register(
        node("b", "192.0.2.2"),
        vec![service("1", "WEB", &["v2", "eu"])],
        vec![],
    ));
    let catalog = test.state.catalog();
    let names: Vec<_> = catalog
        .service_names()
        .map(|(name, tags)| (name, tags.into_iter().collect::<Vec<_>>().join(" ")))
        .collect();
    assert_eq!(
        names,
        [("consul", String::new()), ("Web", "eu v1 v2".to_owned())]
    );
}

#[test]
fn addresses_are_found_in_any_notation() {
    let mut test = TestState::formed();
    let mut row = service("1", "dns", &[]);
    row.address = "2001:DB8:0:0::5".to_owned();
    test.does(register(node("Six", "2001:db8::1"), vec![row], vec![]));
    let catalog = test.state.catalog();
    assert_eq!(
        catalog
            .nodes_by_address("2001:0db8::0001")
            .next()
            .unwrap()
            .name,
        "Six"
    );
    assert_eq!(
        catalog
            .services_by_address("2001:db8::5")
            .next()
            .unwrap()
            .name,
        "dns"
    );
    assert_eq!(
        catalog.nodes_by_address("10.0.0.2").next().unwrap().name,
        "n2"
    );
    test.does(deregister("six", Some("1"), None));
    assert_eq!(
        test.state
            .catalog()
            .services_by_address("2001:db8::5")
            .count(),
        0
    );
    test.does(register(node("six", "2001:db8::2"), vec![], vec![]));
    assert_eq!(
        test.state.catalog().nodes_by_address("2001:db8::1").count(),
        0
    );
}

#[test]
fn registering_the_same_again_changes_no_index_and_wakes_no_watcher() {
    let mut test = TestState::formed();
    web(&mut test, "a", "1", &["v1"]);
    let before = test.state.catalog().clone();
    web(&mut test, "a", "1", &["v1"]);
    assert!(test.changed.is_empty(), "{:?}", test.changed);
    assert_eq!(&before, test.state.catalog());
    test.does(deregister("nowhere", None, None));
    test.does(deregister("a", Some("nothing"), None));
    test.does(update("a", "1-up", CheckStatus::Passing, ""));
    assert!(test.changed.is_empty(), "{:?}", test.changed);
    assert_eq!(&before, test.state.catalog());
}

#[test]
fn a_services_index_changes_with_its_instances_checks_and_nodes() {
    use CheckStatus::{Passing, Warning};
    let moved = || register(node("a", "192.0.2.9"), vec![], vec![]);
    let on = |name: &str, row| register(node(name, "192.0.2.1"), vec![row], vec![]);
    let cases = [
        ("its check", update("a", "1-up", Warning, ""), true),
        (
            "its check's output",
            update("a", "1-up", Passing, "ok"),
            true,
        ),
        (
            "a check of its node",
            update("a", "disk", Warning, ""),
            true,
        ),
        ("its node's row", moved(), true),
        (
            "an instance is removed",
            deregister("a", Some("1"), None),
            true,
        ),
        (
            "an instance is added",
            on("c", service("1", "web", &[])),
            true,
        ),
        ("another service", on("a", service("2", "db", &[])), false),
        ("a check elsewhere", update("d", "disk", Warning, ""), false),
        ("a key", put("k", "v"), false),
    ];
    for (what, op, moves) in cases {
        let mut test = TestState::formed();
        web(&mut test, "a", "1", &[]);
        web(&mut test, "b", "1", &[]);
        for name in ["a", "d"] {
            let disk = check("disk", "", Passing);
            test.does(register(node(name, "192.0.2.1"), vec![], vec![disk]));
        }
        let before = test.state.catalog().service_index("web");
        assert!(!matches!(test.does(op), Reply::Refused(_)), "{what}");
        let after = test.state.catalog().service_index("web");
        assert_eq!(after > before, moves, "{what}: {before} to {after}");
        assert_eq!(
            test.woke(&Topic::Service("web".to_owned())),
            moves,
            "{what}"
        );
    }
}

#[test]
fn a_blocking_query_for_an_absent_service_sees_it_appear_and_disappear() {
    let mut test = TestState::formed();
    let absent = test.state.catalog().service_index("web");
    web(&mut test, "a", "1", &[]);
    let present = test.state.catalog().service_index("web");
    assert!(present > absent);
    test.does(deregister("a", None, None));
    let gone = test.state.catalog().service_index("web");
    assert!(gone > present && gone == test.index);
    test.does(register(
        node("x", "192.0.2.1"),
        vec![service("1", "db", &[])],
        vec![],
    ));
    assert_eq!(
        test.state.catalog().service_index("web"),
        gone,
        "another one's coming is not news"
    );
    assert_eq!(test.state.catalog().node_index("a"), gone);
}

#[test]
fn a_renamed_service_is_gone_under_its_old_name() {
    let mut test = TestState::formed();
    web(&mut test, "a", "1", &[]);
    let created = test.state.catalog().service("a", "1").unwrap().create_index;
    test.does(register(
        node("a", "192.0.2.1"),
        vec![service("1", "shop", &["new"])],
        vec![],
    ));
    let catalog = test.state.catalog();
    assert!(catalog.instances("web").is_empty());
    let shop = catalog.instances("shop").remove(0);
    assert_eq!(shop.service.create_index, created);
    let check = shop.checks.first().unwrap();
    assert_eq!(
        (check.service_name.as_str(), check.service_tags.join(" ")),
        ("shop", "new".to_owned())
    );
    for name in ["web", "shop"] {
        assert!(test.woke(&Topic::Service(name.to_owned())), "{name}");
        assert_eq!(catalog.service_index(name), test.index);
    }
}

#[test]
fn a_registration_is_all_or_nothing() {
    let mut test = TestState::formed();
    let before = test.state.catalog().clone();
    let reply = test.does(register(
        node("a", "192.0.2.1"),
        vec![service("web", "web", &[])],
        vec![check("up", "webb", CheckStatus::Passing)],
    ));
    assert_eq!(
        reply,
        Reply::Refused(Refusal::UnknownService("webb".to_owned()))
    );
    assert_eq!(
        test.does(update("n1", "nothing", CheckStatus::Passing, "")),
        Reply::Refused(Refusal::UnknownCheck("nothing".to_owned()))
    );
    assert_eq!(&before, test.state.catalog());
}

#[test]
fn skipping_the_node_update_leaves_the_node_as_it_is() {
    let mut test = TestState::formed();
    test.does(register(node("a", "192.0.2.1"), vec![], vec![]));
    test.does(Op::Register(Box::new(Registration {
        node: node("a", "203.0.113.9"),
        skip_node_update: true,
        services: vec![service("web", "web", &[])],
        checks: vec![],
    })));
    assert_eq!(test.state.catalog().node("a").unwrap().address, "192.0.2.1");
    assert_eq!(test.state.catalog().instances("web").len(), 1);
    test.does(Op::Register(Box::new(Registration {
        node: node("new", ""),
        skip_node_update: true,
        services: vec![service("web", "web", &[])],
        checks: vec![],
    })));
    assert_eq!(test.state.catalog().instances("web").len(), 2);
}

#[test]
fn a_registered_node_with_the_id_of_another_replaces_it() {
    let mut test = TestState::formed();
    web(&mut test, "old", "1", &[]);
    let id = test.state.catalog().node("old").unwrap().id;
    let renamed = NodeRow {
        id,
        ..node("new", "192.0.2.1")
    };
    test.does(register(renamed, vec![], vec![]));
    let catalog = test.state.catalog();
    assert!(catalog.node("old").is_none() && catalog.instances("web").is_empty());
    assert_eq!(catalog.node_by_id(id).unwrap().name, "new");
}
