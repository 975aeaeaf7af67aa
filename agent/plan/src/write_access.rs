//! Who may change what (safety.md T6). The server that proposes a command asks, whoever forwarded it.

use swarmer_core::model::{
    LeaseEvent, NodeId, Op, Registration, Requester, Role, RowId, TXN_OPS, TxnOp, UserEvent,
    is_reserved,
};
use swarmer_core::state::State;

use crate::versions;

/// Why a command is not proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// This server's copy does not have the node yet: ask again in a moment.
    UnknownNode,
    /// What is not allowed, as a sentence.
    Refused(String),
}

/// Whether `requester` on `node` may have `op` committed.
pub fn check(state: &State, node: NodeId, requester: Requester, op: &Op) -> Result<(), Denial> {
    let refused = |why: String| Err(Denial::Refused(why));
    if state.is_fenced(node) {
        return refused(format!("node {node} was removed from the cluster"));
    }
    let member = state.member(node).ok_or(Denial::UnknownNode)?;
    // U2: an outdated server would drop the fields of a record that it does not know.
    if matches!(op, Op::InternalPut { .. } | Op::InternalBatch(_))
        && let Err(older) = versions::check_members([&**member].into_iter())
    {
        return refused(older.to_string());
    }
    let role = member.role;
    let (who, may) = match requester {
        Requester::Agent | Requester::Operator(_) if role == Role::Server => return Ok(()),
        // It could claim that any operator asks, and events would say so.
        Requester::Operator(_) => ("a worker", false),
        Requester::Agent => ("a worker", is_for_clients(op) || is_about_itself(node, op)),
        Requester::Client(_) => ("a client of the HTTP API", is_for_clients(op)),
    };
    if !may {
        return refused(format!("{who} may not make that change"));
    }
    if matches!(op, Op::Txn(ops) if ops.len() > TXN_OPS) {
        return refused(format!(
            "a transaction can have at most {TXN_OPS} operations"
        ));
    }
    if let Op::UserEvent(event) = op
        && (event.size() > UserEvent::LIMIT
            || event.nodes.iter().flatten().count() > state.members().count())
    {
        return refused(format!(
            "a user event can have at most {} bytes",
            UserEvent::LIMIT
        ));
    }
    let writes = catalog_writes(op);
    if let Some(name) = writes.iter().find_map(own_service) {
        return refused(format!(
            "only the cluster's own agents may register or remove {name:?}"
        ));
    }
    let own = match requester {
        // A worker's agent could claim that an operator asks.
        Requester::Client(Some(Role::Operator)) if role == Role::Server => return Ok(()),
        // Another node's agent, on this node's HTTPS port.
        Requester::Client(Some(Role::Worker)) => None,
        _ => Some(node),
    };
    let others = writes.iter();
    let mut others = others.filter_map(|write| others_rows(state, own, write));
    match others.next() {
        Some(other) => refused(format!(
            "node {other:?} runs its own agent: register and deregister its services through that agent"
        )),
        None => Ok(()),
    }
}

/// What the clients of a node's HTTP API may change: neither leases, members nor images.
fn is_for_clients(op: &Op) -> bool {
    matches!(
        op,
        Op::Kv(_)
            | Op::SessionCreate(_)
            | Op::SessionDestroy(_)
            | Op::Register(_)
            | Op::Deregister { .. }
            | Op::CheckUpdate { .. }
            | Op::Txn(_)
            | Op::UserEvent(_)
            | Op::QueryPut { .. }
            | Op::QueryDelete(_)
    )
}

/// A node announces that it leaves, and then removes itself.
fn is_about_itself(node: NodeId, op: &Op) -> bool {
    match op {
        Op::Lease {
            node: whose, event, ..
        } => *whose == node && *event == LeaseEvent::Leaving,
        Op::MemberRemove(whose, _) => *whose == node,
        _ => false,
    }
}

/// What a command does to the catalog.
enum CatalogWrite<'o> {
    Register(&'o Registration),
    /// Removes or changes a row of this node.
    Row {
        node: &'o str,
        removed_service: Option<&'o str>,
    },
}

fn catalog_writes(op: &Op) -> Vec<CatalogWrite<'_>> {
    match op {
        Op::Register(rows) => vec![CatalogWrite::Register(rows)],
        Op::Deregister { node, service, .. } => vec![CatalogWrite::Row {
            node,
            removed_service: service.as_deref(),
        }],
        Op::CheckUpdate { node, .. } => vec![CatalogWrite::Row {
            node,
            removed_service: None,
        }],
        Op::Txn(ops) => ops.iter().filter_map(write_of_txn).collect(),
        _ => Vec::new(),
    }
}

fn write_of_txn(op: &TxnOp) -> Option<CatalogWrite<'_>> {
    match op {
        TxnOp::Register { rows, .. } => Some(CatalogWrite::Register(rows)),
        TxnOp::Deregister { row, .. } => Some(CatalogWrite::Row {
            node: row.node(),
            removed_service: match row {
                RowId::Service { id, .. } => Some(id),
                RowId::Node(_) | RowId::Check { .. } => None,
            },
        }),
        _ => None,
    }
}

/// The first of the cluster's own services that the command would write.
fn own_service<'o>(write: &CatalogWrite<'o>) -> Option<&'o str> {
    let is_own = |name: &&str| is_reserved(name);
    match write {
        CatalogWrite::Register(rows) => {
            let services = rows.services.iter();
            let services = services.flat_map(|row| [row.id.as_str(), row.name.as_str()]);
            let checks = rows.checks.iter().map(|row| row.service_id.as_str());
            services.chain(checks).find(is_own)
        }
        CatalogWrite::Row {
            removed_service, ..
        } => removed_service.filter(is_own),
    }
}

/// The node whose rows the command would write, if another agent than that of `own` looks after them.
fn others_rows<'o>(
    state: &State,
    own: Option<NodeId>,
    write: &CatalogWrite<'o>,
) -> Option<&'o str> {
    let (name, claimed) = match *write {
        CatalogWrite::Register(rows) => (rows.node.name.as_str(), rows.node.owner),
        CatalogWrite::Row { node, .. } => (node, None),
    };
    let owner = state.catalog().node(name).and_then(|row| row.owner);
    let owners = [owner, claimed];
    let is_others = owners.iter().any(|owner| owner.is_some() && *owner != own);
    is_others.then_some(name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use swarmer_core::model::{
        BootId, ClusterTime, Command, KeyFingerprint, KvOp, Member, MemberStatus, Name, NewEvent,
        NodeRow, Operator, Ports, QueryId, RemovalReason, ServiceRow, Subject, TokenId,
    };
    use swarmer_core::state::test_harness;

    use super::*;

    const SERVER: NodeId = NodeId::from_u128(1);
    const WORKER: NodeId = NodeId::from_u128(2);
    const GONE: NodeId = NodeId::from_u128(3);

    fn member(id: NodeId, name: &str, role: Role) -> Member {
        Member {
            id,
            name: Name::new(name).unwrap(),
            role,
            address: [10, 0, 0, id.0.as_bytes()[15]].into(),
            ports: Ports::default(),
            key: KeyFingerprint::default(),
            boot: None,
            status: MemberStatus::Alive,
            since: ClusterTime(0),
            version: String::new(),
        }
    }

    /// The server `s1` and the worker `w1`; `w2` was removed.
    fn cluster() -> State {
        let genesis = test_harness::genesis(
            "demo",
            "dev",
            1,
            vec![
                member(SERVER, "s1", Role::Server),
                member(WORKER, "w1", Role::Worker),
                member(GONE, "w2", Role::Worker),
            ],
        );
        let mut state = State::default();
        let ops = [
            Op::InitCluster(Box::new(genesis)),
            Op::MemberRemove(GONE, RemovalReason::Asked),
            register(None, "printer", "ipp", "ipp"),
        ];
        for (index, op) in (1..).zip(ops) {
            let command = Command::new(ClusterTime(0), op);
            state.apply(index, &command, &mut Vec::new());
        }
        state
    }

    fn register(owner: Option<NodeId>, node: &str, id: &str, name: &str) -> Op {
        Op::Register(Box::new(Registration {
            node: NodeRow {
                id: owner.unwrap_or(NodeId::from_u128(99)),
                name: node.to_owned(),
                address: "10.0.0.9".to_owned(),
                tagged_addresses: BTreeMap::new(),
                meta: BTreeMap::new(),
                owner,
                create_index: 0,
                modify_index: 0,
            },
            skip_node_update: false,
            services: vec![ServiceRow {
                id: id.to_owned(),
                ..ServiceRow::new(node, name, 1)
            }],
            checks: Vec::new(),
        }))
    }

    fn deregister(node: &str, service: Option<&str>) -> Op {
        Op::Deregister {
            node: node.to_owned(),
            service: service.map(str::to_owned),
            check: None,
        }
    }

    fn txn(op: Op) -> Op {
        let Op::Register(rows) = op else {
            panic!("{op:?}")
        };
        let get = TxnOp::Get("a".to_owned());
        Op::Txn(vec![get, TxnOp::Register { rows, cas: None }])
    }

    const EVERYBODY: [bool; 6] = [true; 6];
    const SERVERS_AGENT: [bool; 6] = [true, false, false, false, false, false];
    const ROW_OF_SERVER: [bool; 6] = [true, true, true, false, false, false];
    const ROW_OF_WORKER: [bool; 6] = [true, true, false, true, true, true];

    #[test]
    fn t6_who_may_change_what() {
        let state = cluster();
        let node = WORKER;
        let boot = BootId(1);
        let event = LeaseEvent::Leaving;
        let key = || KvOp::Delete {
            key: "a".to_owned(),
            cas: None,
        };
        let agent = Requester::Agent;
        let program = Requester::Client(None);
        let operator = Requester::Client(Some(Role::Operator));
        let everybody = [
            (SERVER, agent),
            (SERVER, operator),
            (SERVER, program),
            (WORKER, agent),
            (WORKER, operator),
            (WORKER, program),
        ];
        // Which of these may do it.
        for (op, may) in [
            (Op::Kv(key()), EVERYBODY),
            (Op::QueryDelete(QueryId::from_u128(1)), EVERYBODY),
            (register(None, "printer", "ipp", "ipp"), EVERYBODY),
            (register(None, "w1", "web", "web"), ROW_OF_WORKER),
            (register(Some(WORKER), "w1", "web", "web"), ROW_OF_WORKER),
            (register(None, "s1", "web", "web"), ROW_OF_SERVER),
            (deregister("S1", None), ROW_OF_SERVER),
            // The same in a transaction.
            (txn(register(None, "w1", "web", "web")), ROW_OF_WORKER),
            (txn(register(None, "s1", "web", "web")), ROW_OF_SERVER),
            (
                txn(register(None, "printer", "x", "registry")),
                SERVERS_AGENT,
            ),
            // The cluster's own services.
            (register(None, "printer", "REGISTRY", "ipp"), SERVERS_AGENT),
            (register(Some(WORKER), "w1", "x", "registry"), SERVERS_AGENT),
            (deregister("s1", Some("Consul")), SERVERS_AGENT),
            // What only agents do.
            (
                Op::Lease { node, boot, event },
                [true, false, false, true, false, false],
            ),
            (
                Op::MemberRemove(WORKER, RemovalReason::Asked),
                [true, false, false, true, false, false],
            ),
            (
                Op::MemberRemove(SERVER, RemovalReason::Asked),
                SERVERS_AGENT,
            ),
            (
                Op::InternalPut {
                    key: "images/app:tag:latest".to_owned(),
                    value: None,
                    expect: None,
                },
                SERVERS_AGENT,
            ),
            (Op::TokenRevoke(TokenId([1; 8])), SERVERS_AGENT),
            (
                Op::Event(Box::new(NewEvent {
                    subject: Subject::Cluster,
                    what: "nothing happened".to_owned(),
                    seen: String::new(),
                    cause: None,
                })),
                SERVERS_AGENT,
            ),
        ] {
            for ((node, requester), may) in everybody.into_iter().zip(may) {
                let found = check(&state, node, requester, &op);
                assert_eq!(found.is_ok(), may, "{requester:?} on {node}: {op:?}");
            }
        }
    }

    #[test]
    fn a_user_event_is_small() {
        for (length, may) in [(UserEvent::LIMIT, true), (UserEvent::LIMIT + 1, false)] {
            let op = Op::UserEvent(Box::new(UserEvent {
                name: "x".repeat(length),
                ..UserEvent::default()
            }));
            let found = check(&cluster(), WORKER, Requester::Agent, &op);
            assert_eq!(found.is_ok(), may, "{length}");
        }
    }

    #[test]
    fn t6_a_worker_on_a_servers_https_port_does_not_count_as_the_server() {
        let state = cluster();
        let worker = Requester::Client(Some(Role::Worker));
        for (node, may) in [("printer", true), ("s1", false), ("w1", false)] {
            let found = check(&state, SERVER, worker, &register(None, node, "web", "web"));
            assert_eq!(found.is_ok(), may, "{node}");
        }
    }

    #[test]
    fn t6_only_servers_speak_for_operators() {
        let state = cluster();
        let root = Requester::Operator(Operator::Root);
        for (node, may) in [(SERVER, true), (WORKER, false)] {
            let op = Op::MemberRemove(node, RemovalReason::Asked);
            assert_eq!(check(&state, node, root, &op).is_ok(), may, "{node}");
        }
    }

    #[test]
    fn t6_nodes_that_were_removed_may_change_nothing() {
        let state = cluster();
        let op = Op::SessionsExpire(Vec::new());
        let why = check(&state, GONE, Requester::Agent, &op);
        assert!(matches!(why, Err(Denial::Refused(why)) if why.contains("removed")));
        let new = NodeId::from_u128(7);
        let why = check(&state, new, Requester::Agent, &op);
        assert_eq!(why, Err(Denial::UnknownNode));
    }
}
