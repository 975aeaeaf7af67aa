use swarmer_core::model::grant::{Grant, RestrictedRole};
use swarmer_core::model::{ClusterTime, Command, NodeId, Op, Operator, Reply, TokenId, UnixMillis};
use swarmer_core::state::{State, test_harness};

use super::storage::{self, Filter};
use super::*;
use crate::access::{RESTRICTED_TOKENS, RestrictedTokenRow};

fn entry(role: ActorRole, api: Interface, request: &str, status: u16, time: u64) -> Entry {
    let (method, target) = request.split_once(' ').unwrap();
    Entry {
        time: UnixMillis(time),
        last: UnixMillis(time),
        count: 1,
        by: Actor::new(role, None),
        from: Some([10, 0, 0, 9].into()),
        node: "s1".to_owned(),
        api,
        method: method.to_owned(),
        path: without_secrets(target),
        status: Some(status),
    }
}

fn key_write(key: u64, time: u64) -> Entry {
    let request = format!("PUT /v1/kv/app/{key}");
    entry(ActorRole::Container, Interface::Http, &request, 200, time)
}

fn apply(state: &mut State, op: Op) -> Reply {
    let command = Command::new(ClusterTime(0), op);
    state.apply(state.index() + 1, &command, &mut Vec::new())
}

fn cluster() -> State {
    let genesis = test_harness::genesis("demo", "dev", 1, Vec::new());
    let mut state = State::default();
    apply(&mut state, Op::InitCluster(Box::new(genesis)));
    state
}

fn append(state: &mut State, class: Class, entries: &[Entry]) {
    let append = storage::append(state, class, entries).unwrap();
    for op in [append.put].into_iter().chain(append.expired) {
        assert_eq!(apply(state, op), Reply::Bool(true));
    }
}

fn store(state: &mut State, backlog: &mut Backlog) {
    Class::ALL
        .into_iter()
        .for_each(|class| backlog.close(class));
    while let Some((class, entries)) = backlog.next_batch() {
        append(state, class, &entries);
        backlog.stored(class, entries.len());
    }
}

fn list(state: &State, backlog: &Backlog, kind: Kind) -> Vec<Entry> {
    let filter = Filter {
        kind,
        text: String::new(),
        since: UnixMillis::ZERO,
        limit: usize::MAX,
    };
    storage::list(state, backlog, &filter).unwrap()
}

#[test]
fn requests_are_classified_by_their_sender_and_their_result() {
    use ActorRole::{Anonymous, Container, Deployer, Operator, Program, Root, Server, Worker};
    use Class::{Deployers, Keys, OperatorKeys, Operators, Refused};
    use Interface::{Docker, Http, Registry};
    #[rustfmt::skip]
    let cases = [
        (Operator, Http, "PUT /v1/swarmer/stacks/shop", 200, Some(Operators)),
        (Root, Http, "PUT /v1/a-route-of-the-future", 500, Some(Operators)),
        (Operator, Http, "GET /v1/swarmer/stacks/shop", 200, None),
        (Operator, Http, "PUT /v1/swarmer/stacks/shop?prune&dry_run", 200, None),
        // These requests ignore the parameter.
        (Operator, Http, "DELETE /v1/swarmer/stacks/shop?dry_run", 200, Some(Operators)),
        (Operator, Http, "PUT /v1/swarmer/tokens/create?dry_run", 200, Some(Operators)),
        (Deployer, Http, "PUT /v1/swarmer/stacks/shop?x=dry_run", 200, Some(Deployers)),
        (Deployer, Http, "PUT /v1/swarmer/stacks/bank?dry_run", 403, Some(Refused)),
        (Operator, Http, "PUT //v1/kv/a", 200, Some(OperatorKeys)),
        (Container, Http, "PUT /v1/kv/a", 200, Some(Keys)),
        (Worker, Http, "PUT /v1/swarmer/no-such-route", 404, Some(Refused)),
        (Program, Http, "PUT /v1/agent/maintenance?enable=true", 200, Some(Deployers)),
        (Anonymous, Http, "PUT /v1/swarmer/page/login", 400, Some(Refused)),
        (Program, Http, "PUT /v1/session/renew/1", 200, None),
        (Program, Http, "PUT /v1/agent/check/pass/web?note=ok", 200, None),
        (Container, Http, "PUT /v1/agent/check/update/web", 200, None),
        (Program, Http, "PUT /v1/agent/check/deregister/web", 200, Some(Keys)),
        (Operator, Docker, "POST /v1.47/exec/1/start", 101, Some(Operators)),
        (Operator, Docker, "GET /v1.47/containers/1/attach/ws", 101, Some(Operators)),
        (Operator, Docker, "DELETE /v1.47/services/wait", 200, Some(Operators)),
        (Operator, Docker, "POST /v1.47/containers/1/wait", 200, None),
        (Deployer, Registry, "PUT /v2/shop/web/manifests/1", 201, Some(Deployers)),
        (Deployer, Registry, "POST /v2/shop/web/blobs/uploads/", 202, None),
        (Deployer, Registry, "POST /v2/bank/web/blobs/uploads/", 403, Some(Refused)),
        (Operator, Registry, "DELETE /restic/db/snapshots/1", 200, Some(OperatorKeys)),
        (Server, Registry, "DELETE /restic/db/snapshots/1", 200, None),
    ];
    for (role, api, request, status, class) in cases {
        let (method, target) = request.split_once(' ').unwrap();
        let found = Class::of(&entry(role, api, request, status, 0));
        let found = found.filter(|_| !is_read(api, method, target));
        assert_eq!(found, class, "{role:?}: {request}");
    }
}

#[test]
fn secrets_in_a_path_or_a_query_are_not_recorded() {
    let token = format!("swarmer-operator-{}", "a1".repeat(30));
    let pasted = format!("/v1/swarmer/tokens/revoke/{token}?force");
    for (target, recorded) in [
        ("/v1/kv/a?token=s3cret&recurse", "/v1/kv/a?recurse"),
        ("/build?buildargs=s3cret&s3cret", "/build"),
        (
            "/images/create?fromImage=a&tag=1",
            "/images/create?fromImage=a&tag=1",
        ),
        ("/v1/acl/destroy/s3cret", "/v1/acl/*"),
        (
            &pasted,
            "/v1/swarmer/tokens/revoke/swarmer-operator-*?force",
        ),
        ("/services/swarmer-run-1", "/services/swarmer-run-1"),
    ] {
        assert_eq!(without_secrets(target), recorded);
    }
}

#[test]
fn a_flood_of_key_writes_and_refused_requests_removes_no_change() {
    let mut state = cluster();
    let mut backlog = Backlog::default();
    let operator = ActorRole::Operator;
    let http = Interface::Http;
    let removal = entry(operator, http, "DELETE /v1/swarmer/stacks/shop", 200, 1);
    let key = entry(operator, http, "PUT /v1/kv/a", 200, 2);
    let mut add = |backlog: &mut Backlog, entry: Entry, is_due: bool| {
        backlog.add(Class::of(&entry).unwrap(), entry);
        if is_due {
            store(&mut state, backlog);
        }
    };
    add(&mut backlog, removal.clone(), true);
    add(&mut backlog, key.clone(), true);
    for time in 10..2000 {
        let request = format!("PUT /v1/swarmer/{time}/{}", "x".repeat(1000));
        add(
            &mut backlog,
            entry(operator, http, &request, 403, time),
            false,
        );
        add(&mut backlog, key_write(time, time), time % 32 == 0);
    }
    assert_eq!(list(&state, &backlog, Kind::Changes), [removal]);
    let keys = list(&state, &backlog, Kind::Keys);
    assert_eq!(
        (keys.first(), keys.last()),
        (Some(&key_write(1999, 1999)), Some(&key))
    );
    let refused = state.internal_under("audit/refused/");
    let bytes: usize = refused.map(|(_, bytes, _)| bytes.len()).sum();
    assert!((200_000..400_000).contains(&bytes), "{bytes}");
}

#[test]
fn storing_entries_wakes_no_watcher() {
    let mut state = cluster();
    for class in Class::ALL {
        let append = storage::append(&state, class, &[key_write(1, 1)]).unwrap();
        let command = Command::new(ClusterTime(0), append.put);
        let mut changed = Vec::new();
        let reply = state.apply(state.index() + 1, &command, &mut changed);
        assert_eq!((reply, changed), (Reply::Bool(true), Vec::new()));
    }
}

#[test]
fn a_full_backlog_counts_every_request() {
    let mut backlog = Backlog::default();
    for number in 0..10_000 {
        let from = Some(std::net::Ipv4Addr::from(number / 50).into());
        let write = key_write(number.into(), 0);
        backlog.add(Class::Keys, Entry { from, ..write });
    }
    let entries: Vec<&Entry> = backlog.entries().map(|(_, entry)| entry).collect();
    assert_eq!(entries.iter().map(|entry| entry.count).sum::<u64>(), 10_000);
    let paths = [0, 32, 64].map(|index| entries[index].path.as_str());
    assert_eq!(
        (paths, entries.len()),
        (["/v1/kv/app/0", "/v1/kv/*", "*"], 65)
    );
}

#[test]
fn a_batch_that_arrives_twice_is_stored_once_and_key_writes_are_counted_for_an_hour() {
    let mut state = cluster();
    let mut backlog = Backlog::default();
    for time in [1000, 1000, 2000, 2000, 4_000_000] {
        append(&mut state, Class::Keys, &[key_write(1, time)]);
        append(&mut state, Class::Operators, &[key_write(1, time)]);
    }
    backlog.add(Class::Keys, key_write(1, 2000));
    let counts = |kind| -> Vec<u64> {
        let entries = list(&state, &backlog, kind);
        entries.iter().map(|entry| entry.count).collect()
    };
    assert_eq!(counts(Kind::Keys), [1, 2]);
    assert_eq!(counts(Kind::Changes), [1, 1, 1]);
}

#[test]
fn two_servers_do_not_overwrite_each_others_entries() {
    let mut state = cluster();
    for time in [1, 2] {
        let plan = |key| storage::append(&state, Class::Operators, &[key_write(key, time)]);
        let first = plan(1).unwrap();
        let second = plan(2).unwrap();
        assert_eq!(apply(&mut state, first.put), Reply::Bool(true));
        assert_eq!(apply(&mut state, second.put), Reply::Bool(false));
    }
}

#[test]
fn the_log_and_a_stacks_history_name_a_deployer() {
    let mut state = cluster();
    let id = TokenId([1; 8]);
    let row = RestrictedTokenRow {
        grant: Grant::new(RestrictedRole::Deployer, &["shop"]).unwrap(),
        description: "CI".to_owned(),
        created: UnixMillis::ZERO,
        expires: None,
        revoked: false,
        verifier: String::new(),
    };
    let record = RESTRICTED_TOKENS.named(&id.to_string());
    apply(&mut state, record.put(Some(&row), None).unwrap());
    let by = Actor::new(ActorRole::Deployer, Some(id));
    let write = Entry {
        by,
        ..key_write(1, 1)
    };
    append(&mut state, Class::Deployers, &[write]);
    let listed = list(&state, &Backlog::default(), Kind::Changes);
    let expected = r#"deployer of shop "CI" (token 0101010101010101)"#;
    assert_eq!(listed[0].by.to_string(), expected);
    let author = deploy_author(&state, NodeId::from_u128(1), Operator::Token(id));
    assert!(
        author.starts_with(r#"deployer "CI" (token 0101"#),
        "{author}"
    );
}

#[test]
fn a_stacks_history_names_an_operator_s_token() {
    for (description, created, expected) in [
        ("anna", 5, "anna, through"),
        ("", 0, "the cluster's first operator token, through"),
        ("", 5, "operator 0101010101010101, through"),
    ] {
        let mut state = cluster();
        let id = TokenId([1; 8]);
        let row = swarmer_core::model::TokenRow {
            id,
            role: swarmer_core::model::Role::Operator,
            description: description.to_owned(),
            created: ClusterTime(created),
            sealed_proof_key: Vec::new(),
            wrapped_data_key: None,
        };
        apply(&mut state, Op::TokenPut(Box::new(row)));
        let author = deploy_author(&state, NodeId::from_u128(1), Operator::Token(id));
        assert!(author.starts_with(expected), "{author}");
    }
}
