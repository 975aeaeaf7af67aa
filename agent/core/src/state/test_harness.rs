//! Test helpers: a wrapper around [`State`], and short constructors for commands and rows.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::model::{
    Amounts, BootId, CaRow, CheckDefinition, CheckRow, CheckStatus, ClusterId, ClusterTime,
    Command, Genesis, KeyFingerprint, KvOp, LeaseEvent, Member, MemberStatus, Name, NodeId,
    NodeRow, Op, Ports, Registration, Reply, RequestId, Requester, Role, ServiceRow, Session,
    SessionBehavior, SessionId, Topic, UnixMillis,
};
use crate::state::State;

/// A state, the index and time of its last command, and the topics that it changed.
#[derive(Clone, Default)]
pub struct TestState {
    pub state: State,
    pub index: u64,
    pub time: u64,
    pub changed: Vec<Topic>,
    pub requester: Requester,
}

impl TestState {
    /// A cluster of the servers 1 (`n1`), 2 and 3, all holding their leases in boot 1.
    pub fn formed() -> Self {
        let mut test = Self::default();
        assert_eq!(test.does(init(1)), Reply::Done);
        for number in 1..=3 {
            test.lease(number, 1, LeaseEvent::Held);
        }
        test
    }

    pub fn does(&mut self, op: Op) -> Reply {
        self.asks(None, op)
    }

    pub fn asks(&mut self, request: Option<RequestId>, op: Op) -> Reply {
        self.index += 1;
        self.changed.clear();
        let command = Command {
            request,
            requester: self.requester,
            clock: UnixMillis(self.time),
            ..Command::new(ClusterTime(self.time), op)
        };
        let reply = self.state.apply(self.index, &command, &mut self.changed);
        let mut once = self.changed.clone();
        once.sort();
        once.dedup();
        assert_eq!(once.len(), self.changed.len(), "a topic came twice");
        reply
    }

    pub fn lease(&mut self, number: u128, boot: u64, event: LeaseEvent) -> Reply {
        self.does(lease(number, boot, event))
    }

    pub fn status(&self, number: u128) -> MemberStatus {
        self.state.member(NodeId::from_u128(number)).unwrap().status
    }

    pub fn serf_health(&self, node: &str) -> CheckStatus {
        let check = self.state.catalog().check(node, "serfHealth").unwrap();
        check.status
    }

    pub fn has_session(&self, number: u128) -> bool {
        let id = SessionId::from_u128(number);
        self.state.sessions().get(&id).is_some()
    }

    /// Whether the last command woke watchers of this topic.
    pub fn woke(&self, topic: &Topic) -> bool {
        self.changed.contains(topic)
    }
}

pub fn member(number: u128, name: &str, key: u8) -> Member {
    Member {
        id: NodeId::from_u128(number),
        name: Name::new(name).unwrap(),
        role: Role::Server,
        address: std::net::IpAddr::from([10, 0, 0, u8::try_from(number % 250).unwrap()]),
        ports: Ports {
            rpc: 8300,
            http: 8500,
            https: 8501,
            dns: 53,
            registry: 5000,
            docker: 0,
        },
        key: KeyFingerprint([key; 32]),
        boot: None,
        status: MemberStatus::Alive,
        since: ClusterTime(0),
        version: "0.1.0".to_owned(),
    }
}

pub fn join(member: Member) -> Op {
    Op::MemberJoin(Box::new(member))
}

pub fn lease(number: u128, boot: u64, event: LeaseEvent) -> Op {
    Op::Lease {
        node: NodeId::from_u128(number),
        boot: BootId(boot),
        event,
    }
}

/// The cluster with the ID 1, no tokens and an empty CA.
pub fn genesis(stack: &str, dc: &str, expect: u32, founders: Vec<Member>) -> Genesis {
    Genesis {
        cluster: ClusterId::from_u128(1),
        stack: Name::new(stack).unwrap(),
        dc: Name::new(dc).unwrap(),
        expect,
        founders,
        ca: CaRow {
            cert_pem: String::new(),
            sealed_key: Vec::new(),
            sealed_join_key: Vec::new(),
        },
        tokens: Vec::new(),
        limits: Amounts::LIMITS,
    }
}

pub fn init(cluster: u128) -> Op {
    let founders =
        (1..=3).map(|number| member(number, &format!("n{number}"), number.try_into().unwrap()));
    Op::InitCluster(Box::new(Genesis {
        cluster: ClusterId::from_u128(cluster),
        ca: CaRow {
            cert_pem: "PEM".to_owned(),
            sealed_key: b"sealed-ca-key".to_vec(),
            sealed_join_key: b"sealed-join-key".to_vec(),
        },
        ..genesis("vagrant", "dev", 3, founders.collect())
    }))
}

pub fn put(key: &str, value: &str) -> Op {
    Op::Kv(KvOp::Put {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        flags: 0,
        cas: None,
    })
}

pub fn put_if(key: &str, value: &str, cas: u64) -> Op {
    Op::Kv(KvOp::Put {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        flags: 0,
        cas: Some(cas),
    })
}

pub fn acquire(key: &str, session: u128) -> Op {
    Op::Kv(KvOp::Acquire {
        key: key.to_owned(),
        value: Bytes::from_static(b"held"),
        flags: 7,
        session: SessionId::from_u128(session),
    })
}

pub fn delete(key: &str) -> Op {
    Op::Kv(KvOp::Delete {
        key: key.to_owned(),
        cas: None,
    })
}

/// A session on `node` with these checks, 15 s of lock-delay and behaviour release.
pub fn session(number: u128, node: &str, checks: &[&str]) -> Session {
    Session {
        id: SessionId::from_u128(number),
        name: String::new(),
        node: node.to_owned(),
        lock_delay: Duration::from_secs(15),
        behavior: SessionBehavior::Release,
        ttl: None,
        ttl_text: String::new(),
        node_checks: checks.iter().map(|&check| check.to_owned()).collect(),
        service_checks: Vec::new(),
        create_index: 0,
        modify_index: 0,
    }
}

pub fn create(session: Session) -> Op {
    Op::SessionCreate(Box::new(session))
}

/// A node without an agent.
pub fn node(name: &str, address: &str) -> NodeRow {
    NodeRow {
        id: NodeId::from_u128(
            name.to_lowercase()
                .bytes()
                .fold(1_000, |sum, byte| sum * 31 + u128::from(byte)),
        ),
        name: name.to_owned(),
        address: address.to_owned(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner: None,
        create_index: 0,
        modify_index: 0,
    }
}

/// The node row that member `number` registers for itself.
pub fn own_node(number: u128, name: &str) -> NodeRow {
    NodeRow {
        id: NodeId::from_u128(number),
        owner: Some(NodeId::from_u128(number)),
        ..node(name, &format!("10.0.0.{number}"))
    }
}

pub fn service(id: &str, name: &str, tags: &[&str]) -> ServiceRow {
    ServiceRow {
        id: id.to_owned(),
        tags: tags.iter().map(|&tag| tag.to_owned()).collect(),
        ..ServiceRow::new("", name, 80)
    }
}

pub fn check(id: &str, service: &str, status: CheckStatus) -> CheckRow {
    CheckRow {
        node: String::new(),
        check_id: id.to_owned(),
        name: id.to_owned(),
        status,
        notes: String::new(),
        output: String::new(),
        service_id: service.to_owned(),
        service_name: String::new(),
        service_tags: Vec::new(),
        kind: String::new(),
        definition: CheckDefinition::default(),
        create_index: 0,
        modify_index: 0,
    }
}

pub fn register(node: NodeRow, services: Vec<ServiceRow>, checks: Vec<CheckRow>) -> Op {
    Op::Register(Box::new(Registration {
        node,
        skip_node_update: false,
        services,
        checks,
    }))
}

pub fn deregister(node: &str, service: Option<&str>, check: Option<&str>) -> Op {
    Op::Deregister {
        node: node.to_owned(),
        service: service.map(str::to_owned),
        check: check.map(str::to_owned),
    }
}

pub fn update(node: &str, check: &str, status: CheckStatus, output: &str) -> Op {
    Op::CheckUpdate {
        node: node.to_owned(),
        check: check.to_owned(),
        status,
        output: output.to_owned(),
    }
}
