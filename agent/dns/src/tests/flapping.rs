//! Answers with a node that flaps (L2).

use hickory_proto::rr::RecordType::{A, SRV};
use swarmer_core::model::{
    CheckStatus, LeaseEvent, NODE_MAINTENANCE, NodeId, Op, PreparedQuery, QueryTemplate,
    ServiceQuery,
};
use swarmer_plan::leases::flapping;

use super::world::World;

const W1: u128 = 2;

/// `web` runs on w1 and w2, `search` only on w1, and w1 is unreachable.
fn world() -> World {
    let mut world = World::new();
    world.worker(W1, "w1", "10.0.0.2");
    world.worker(3, "w2", "10.0.0.3");
    world.service("w1", "web", "", 80, "blue");
    world.service("w2", "web", "", 80, "");
    world.service("w1", "search", "", 90, "");
    let query = Box::new(PreparedQuery {
        name: "my-".to_owned(),
        template: Some(QueryTemplate::default()),
        service: ServiceQuery {
            service: "${name.suffix}".to_owned(),
            ..ServiceQuery::default()
        },
        ..PreparedQuery::default()
    });
    let is_new = true;
    world.apply(Op::QueryPut { query, is_new });
    world.lease(W1, LeaseEvent::Lapsed);
    world
}

/// Applies the leader's commands until there are none.
fn set_flapping(world: &mut World, is_flapping: bool) {
    let member = world.state.member(NodeId::from_u128(W1)).unwrap().clone();
    while let Some(op) = flapping::plan(world.state.catalog(), &member, is_flapping) {
        world.apply(op);
    }
}

fn has_w1(world: &World, name: &str) -> bool {
    world
        .ask(&format!("{name}.consul."), A)
        .contains("A 10.0.0.2")
}

#[test]
fn l2_a_flapping_node_is_used_only_for_names_without_another_address() {
    let mut world = world();
    let only_there = [
        "search.service",
        "blue.web.service",
        "my-search.query",
        "w1.node",
    ];
    for is_flapping in [true, false] {
        set_flapping(&mut world, is_flapping);
        for name in only_there {
            assert_eq!(has_w1(&world, name), is_flapping, "{name}");
        }
        let targets = world.ask("search.service.consul.", SRV);
        assert_eq!(targets.contains("90 w1.node"), is_flapping, "{targets}");
        assert!(!has_w1(&world, "web.service") && !has_w1(&world, "my-web.query"));
    }
}

#[test]
fn l2_failing_checks_and_maintenance_still_remove_the_last_address() {
    for (check, service) in [("http", "search-90"), (NODE_MAINTENANCE, "")] {
        let mut world = world();
        set_flapping(&mut world, true);
        world.check("w1", check, service, CheckStatus::Critical);
        assert!(!has_w1(&world, "search.service"), "{check}");
        assert!(!has_w1(&world, "my-search.query"), "{check}");
    }
}

#[test]
fn l2_a_mark_that_an_older_leader_has_left_does_not_count_in_the_next_outage() {
    let mut world = world();
    set_flapping(&mut world, true);
    world.lease(W1, LeaseEvent::Held);
    world.lease(W1, LeaseEvent::Lapsed);
    assert!(!has_w1(&world, "search.service"));
    set_flapping(&mut world, true);
    assert!(has_w1(&world, "search.service"));
}
