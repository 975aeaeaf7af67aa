use swarmer_core::model::{
    Op, PreparedQuery, QueryId, QueryTemplate, Refusal, Reply, ServiceQuery, SessionId, Topic,
};
use swarmer_core::state::State;
use swarmer_core::state::test_harness::{TestState, create, session};

use crate::services::prepared_queries::resolve;

fn query(id: u128, name: &str) -> PreparedQuery {
    PreparedQuery {
        id: QueryId::from_u128(id),
        name: name.to_owned(),
        ..PreparedQuery::default()
    }
}

fn put(query: PreparedQuery, is_new: bool) -> Op {
    let query = Box::new(query);
    Op::QueryPut { query, is_new }
}

#[test]
fn names_are_unique_and_workers_follow() {
    let mut test = TestState::formed();
    let mut worker = test.state.public();
    let taken = || Reply::Refused(Refusal::QueryNameTaken("Web".to_owned()));
    let unknown = |id| Reply::Refused(Refusal::UnknownQuery(QueryId::from_u128(id)));
    let delete = |id| Op::QueryDelete(QueryId::from_u128(id));
    for (op, reply) in [
        (put(query(1, "web"), true), Reply::Done),
        (put(query(2, "Web"), true), taken()),
        (put(query(2, "db"), true), Reply::Done),
        (put(query(2, "Web"), false), taken()),
        (put(query(1, "WEB"), false), Reply::Done),
        (put(query(3, "x"), false), unknown(3)),
        (delete(2), Reply::Done),
        (delete(2), unknown(2)),
        (
            put(query(4, &"x".repeat(5000)), true),
            Reply::Refused(Refusal::NoRoomForQuery),
        ),
    ] {
        let before = test.state.clone();
        assert_eq!(test.does(op), reply);
        assert_eq!(test.woke(&Topic::Queries), reply == Reply::Done);
        let mut changed = Vec::new();
        worker.follow(State::delta(&before, &test.state), &mut changed);
        assert!(worker == test.state.public());
        assert_eq!(changed.contains(&Topic::Queries), reply == Reply::Done);
    }
    let row = resolve(&worker, "web").unwrap();
    assert!(row.create_index < row.modify_index);
}

#[test]
fn a_query_ends_with_its_session() {
    let mut test = TestState::formed();
    let bound = PreparedQuery {
        session: Some(SessionId::from_u128(1)),
        ..query(1, "")
    };
    let refused = test.does(put(bound.clone(), true));
    assert!(matches!(
        refused,
        Reply::Refused(Refusal::InvalidSession(_))
    ));
    test.does(create(session(1, "n1", &[])));
    assert_eq!(test.does(put(bound, true)), Reply::Done);
    test.does(Op::SessionDestroy(SessionId::from_u128(1)));
    assert!(test.woke(&Topic::Queries) && test.state.queries().iter().next().is_none());
}

#[test]
fn a_name_means_a_query_before_a_template_and_the_longest_prefix() {
    let mut test = TestState::formed();
    let template = |id, name, service: &str| PreparedQuery {
        template: Some(QueryTemplate::default()),
        service: ServiceQuery {
            service: service.to_owned(),
            ..ServiceQuery::default()
        },
        ..query(id, name)
    };
    test.does(put(template(1, "", "any:${name.full}"), true));
    test.does(put(template(2, "geo-", "geo:${name.suffix}"), true));
    test.does(put(query(3, "geo-db"), true));
    for (name, service) in [("x", "any:x"), ("GEO-web", "geo:web"), ("geo-db", "")] {
        let found = resolve(&test.state, name).unwrap();
        assert_eq!(found.service.service, service, "{name}");
    }
    let id = |id| QueryId::from_u128(id).to_string();
    assert_eq!(resolve(&test.state, &id(3)).unwrap().name, "geo-db");
    assert!(
        resolve(&test.state, &id(2)).is_none(),
        "a template needs a name"
    );
}
