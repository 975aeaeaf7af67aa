use crate::StateSource;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use hickory_proto::op::{Edns, Message, Query};
use hickory_proto::rr::{Name as QName, RData, Record, RecordType};
use swarmer_core::model::{
    BootId, CheckDefinition, CheckRow, CheckStatus, ClusterTime, Command, KeyFingerprint,
    LeaseEvent, Member, MemberStatus, Name, NodeId, NodeRow, Op, Ports, Registration, Role,
    SERF_HEALTH, ServiceRow, Weights,
};
use swarmer_core::state::{State, test_harness};

use crate::bridges::LocalContainers;
use crate::names::Zones;
use crate::recurse::Upstreams;
use crate::responder::{Responder, Response};
use crate::stats::{DnsStats, Transport};

pub(super) const DC: &str = "dev";
pub(super) const STACK: &str = "vagrant";

pub(super) fn word(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// A cluster's state, built by applying Raft commands.
#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) state: State,
    index: u64,
}

impl World {
    /// A cluster with one server, `s1` at 10.0.0.1.
    pub(super) fn new() -> Self {
        let mut world = Self::default();
        world.apply(Op::InitCluster(Box::new(test_harness::genesis(
            STACK,
            DC,
            1,
            vec![member(1, "s1", "10.0.0.1", Role::Server)],
        ))));
        world.rows(1, "s1", "10.0.0.1");
        world
    }

    pub(super) fn apply(&mut self, op: Op) {
        self.index += 1;
        let command = Command::new(ClusterTime(self.index), op);
        let reply = self.state.apply(self.index, &command, &mut Vec::new());
        assert!(
            !format!("{reply:?}").contains("Refused"),
            "{command:?}: {reply:?}"
        );
    }

    pub(super) fn worker(&mut self, id: u128, name: &str, address: &str) {
        let joins = member(id, name, address, Role::Worker);
        self.apply(Op::MemberJoin(Box::new(joins)));
        self.rows(id, name, address);
    }

    fn rows(&mut self, id: u128, name: &str, address: &str) {
        self.lease(id, LeaseEvent::Held);
        let owner = Some(NodeId::from_u128(id));
        self.apply(Op::Register(Box::new(Registration {
            node: NodeRow {
                id: NodeId::from_u128(id),
                owner,
                ..node(name, address)
            },
            skip_node_update: false,
            services: Vec::new(),
            checks: vec![check(name, SERF_HEALTH, "", CheckStatus::Passing)],
        })));
    }

    pub(super) fn lease(&mut self, id: u128, event: LeaseEvent) {
        self.apply(Op::Lease {
            node: NodeId::from_u128(id),
            boot: BootId(1),
            event,
        });
    }

    /// A host without an agent.
    pub(super) fn outsider(&mut self, name: &str, address: &str, meta: &[(&str, &str)]) {
        let meta = meta.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        self.register(
            NodeRow {
                meta: meta.collect(),
                ..node(name, address)
            },
            Vec::new(),
            Vec::new(),
        );
    }

    fn register(&mut self, node: NodeRow, services: Vec<ServiceRow>, checks: Vec<CheckRow>) {
        self.apply(Op::Register(Box::new(Registration {
            skip_node_update: self.state.catalog().node(&node.name).is_some(),
            node,
            services,
            checks,
        })));
    }

    /// `address` may be empty. `tags` are separated by spaces.
    pub(super) fn service(&mut self, on: &str, name: &str, address: &str, port: u16, tags: &str) {
        let host = self.state.catalog().node(on).unwrap().as_ref().clone();
        let service = ServiceRow {
            node: on.to_owned(),
            id: format!("{name}-{port}"),
            name: name.to_owned(),
            tags: tags.split_whitespace().map(str::to_owned).collect(),
            address: address.to_owned(),
            port,
            meta: BTreeMap::new(),
            weights: Weights {
                passing: 10,
                warning: 1,
            },
            enable_tag_override: false,
            tagged_addresses: BTreeMap::new(),
            kind: String::new(),
            create_index: 0,
            modify_index: 0,
        };
        self.register(host, vec![service], Vec::new());
    }

    /// Sets a metadata pair on all instances of the service `name`.
    pub(super) fn describe(&mut self, name: &str, key: &str, value: &str) {
        let rows: Vec<ServiceRow> = self
            .state
            .catalog()
            .services_named(name)
            .map(|row| (**row).clone())
            .collect();
        for mut row in rows {
            row.meta.insert(key.to_owned(), value.to_owned());
            let node = NodeRow::clone(self.state.catalog().node(&row.node).unwrap());
            self.register(node, vec![row], Vec::new());
        }
    }

    pub(super) fn check(&mut self, on: &str, id: &str, service: &str, status: CheckStatus) {
        let host = self.state.catalog().node(on).unwrap().as_ref().clone();
        self.register(host, Vec::new(), vec![check(on, id, service, status)]);
    }

    pub(super) fn source(&self) -> StateSource {
        let state = Arc::new(self.state.clone());
        Arc::new(move || Arc::clone(&state))
    }

    pub(super) fn responder(&self) -> Responder {
        let stats = Arc::new(DnsStats::default());
        Responder {
            cache: Arc::default(),
            public: Arc::default(),
            is_public: false,
            zones: Zones::of(&word(DC), &word(STACK)).unwrap(),
            nodes: None,
            state: self.source(),
            upstreams: Arc::new(Upstreams::new(Vec::new(), Arc::clone(&stats))),
            container_upstreams: None,
            recurse_for: vec!["127.0.0.0/8".parse().unwrap()],
            containers: Arc::new(LocalContainers::new(Vec::new)),
            registry: None,
            ttl: 0,
            stats,
        }
    }

    /// Asks from loopback, over TCP so that nothing is cut, and prints the answer: code, then
    /// each record as `section owner type data`, sorted.
    pub(super) fn ask(&self, name: &str, qtype: RecordType) -> String {
        let packet = query(name, qtype, Some(4096));
        let bytes = ask(&self.responder(), &packet, "127.0.0.1", Transport::Tcp).unwrap();
        shown(&Message::from_vec(&bytes).unwrap())
    }
}

pub(super) fn ask(
    responder: &Responder,
    packet: &[u8],
    client: &str,
    transport: Transport,
) -> Option<Vec<u8>> {
    let client: IpAddr = client.parse().unwrap();
    let mut out = Vec::new();
    match responder.respond(
        packet,
        client,
        transport,
        &mut fastrand::Rng::with_seed(1),
        &mut out,
    ) {
        Response::Answered => Some(out),
        Response::Ignored => None,
        Response::Pending(_) => panic!("an answer from memory was expected"),
    }
}

pub(super) fn query(name: &str, qtype: RecordType, size: Option<u16>) -> Vec<u8> {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(QName::from_ascii(name).unwrap(), qtype));
    if let Some(size) = size {
        let mut edns = Edns::new();
        edns.set_max_payload(size);
        message.set_edns(edns);
    }
    message.to_vec().unwrap()
}

pub(super) fn shown(message: &Message) -> String {
    let sections = [
        ("", &message.answers),
        ("authority ", &message.authorities),
        ("additional ", &message.additionals),
    ];
    let mut lines = Vec::new();
    for (section, records) in sections {
        let mut shown: Vec<String> = records.iter().map(|record| line(section, record)).collect();
        shown.sort_unstable();
        lines.extend(shown);
    }
    let code = format!("{:?}", message.metadata.response_code);
    [vec![code], lines].concat().join("\n")
}

fn line(section: &str, record: &Record) -> String {
    let data = match &record.data {
        // The serial is omitted, because it changes with every write.
        RData::SOA(soa) => format!("{} {}", soa.mname, soa.rname),
        RData::TXT(text) => format!("{text}"),
        other => other.to_string(),
    };
    format!("{section}{} {} {data}", record.name, record.record_type())
}

fn member(id: u128, name: &str, address: &str, role: Role) -> Member {
    Member {
        id: NodeId::from_u128(id),
        name: word(name),
        role,
        address: address.parse().unwrap(),
        ports: Ports {
            rpc: 8300,
            http: 8500,
            https: 8501,
            dns: 53,
            registry: 5000,
            docker: 0,
        },
        key: KeyFingerprint([u8::try_from(id).unwrap(); 32]),
        boot: Some(BootId(1)),
        status: MemberStatus::Alive,
        since: ClusterTime(0),
        version: "0".to_owned(),
    }
}

fn node(name: &str, address: &str) -> NodeRow {
    let id = name
        .bytes()
        .fold(1000, |id: u128, byte| id * 31 + u128::from(byte));
    NodeRow {
        id: NodeId::from_u128(id),
        name: name.to_owned(),
        address: address.to_owned(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner: None,
        create_index: 0,
        modify_index: 0,
    }
}

fn check(on: &str, id: &str, service: &str, status: CheckStatus) -> CheckRow {
    CheckRow {
        node: on.to_owned(),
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
