//! Requests against an API whose leader applies commands at once, in memory.

mod agent;
mod autopilot;
mod blocking;
mod catalog;
mod certificates;
mod engine;
mod entropy;
mod fuzz;
mod kv;
mod limits;
mod listeners;
mod mock_ca;
mod queries;
mod restricted;
mod roles;
mod rules;
mod session;
mod tls;
mod token_lifetimes;
mod txn;
mod user_events;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, Weak};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request as HttpRequest;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde_json::Value;
use swarmer_api::credentials::ServerSecrets;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::local_services::LocalServices;
use swarmer_cluster::membership::authority::Authority;
use swarmer_cluster::membership::new_cluster;
use swarmer_cluster::store::{
    Answer, Contact, HttpCall, HttpReply, Leader, Question, StatusReport, Store, StoreError,
};
use swarmer_core::model::{
    Amount, BootId, CaRow, ClusterId, ClusterTime, Command, Genesis, KeyFingerprint, LeaseEvent,
    Member, MemberStatus, Name, NodeId, NodeRow, Op, Ports, Reply, Requester, Resource, Role,
};
use swarmer_core::state::{State, test_harness};
use swarmer_http::base::Problem;
use swarmer_http::base::{Caller, Via};
use swarmer_http::server::Server;
use swarmer_http::server::listeners::{Tls, bind_unix, serve_plain, serve_tls, serve_unix};
use swarmer_plan::write_access::{self, Denial};
use swarmer_runtime::metrics::Metric;
use swarmer_runtime::pki::{Ca, DataKey, Token, seal};
use swarmer_runtime::rpc::PeerLimits;
use swarmer_runtime::task::clock;
use tempfile::TempDir;

use super::*;
use crate::docker::LocalEngine;
use crate::machine::stop::MachineStop;

pub(super) const NODE: NodeId = NodeId::from_u128(1);
pub(super) const WORKER: NodeId = NodeId::from_u128(2);
const BOOT: BootId = BootId(1);
const CLUSTER: ClusterId = ClusterId::from_u128(9);

/// Applies each command as the next index, as raft would.
pub(super) struct MemoryLeader {
    store: Weak<Store>,
    state: Mutex<State>,
    time: Mutex<ClusterTime>,
    pub(super) up: AtomicBool,
    pub(super) server: OnceLock<(Arc<Server>, Arc<Store>, NodeId)>,
}

impl MemoryLeader {
    fn alive(&self) -> Result<(), StoreError> {
        self.up.load(Ordering::SeqCst).ok_or(StoreError::NoLeader)
    }

    pub(super) fn apply(&self, op: Op) -> (Reply, u64) {
        let store = self.store.upgrade().unwrap();
        let mut state = self.state.lock().unwrap();
        let index = state.index() + 1;
        let command = Command::new(*self.time.lock().unwrap(), op);
        let mut changed = Vec::new();
        let reply = state.apply(index, &command, &mut changed);
        store.publish(state.clone(), index, &changed);
        (reply, index)
    }

    /// Advances cluster time.
    pub(super) fn pass(&self, span: Duration) {
        let mut time = self.time.lock().unwrap();
        *time = time.after(span);
        drop(time);
        self.apply(Op::Tick);
    }
}

impl Leader for MemoryLeader {
    fn write(&self, who: Requester, op: Op) -> BoxFuture<'_, Result<(Reply, u64), StoreError>> {
        async move {
            self.alive()?;
            let (state, node) = match self.server.get() {
                Some((_, store, node)) => (State::clone(&store.state()), *node),
                None => (self.state.lock().unwrap().clone(), NODE),
            };
            write_access::check(&state, node, who, &op).map_err(|denial| match denial {
                Denial::UnknownNode => StoreError::NoLeader,
                Denial::Refused(why) => StoreError::Denied(why),
            })?;
            if let Some((_, store, _)) = self.server.get()
                && matches!(
                    op,
                    Op::Kv(_)
                        | Op::SessionCreate(_)
                        | Op::SessionDestroy(_)
                        | Op::Txn(_)
                        | Op::UserEvent(_)
                        | Op::QueryPut { .. }
                        | Op::QueryDelete(_)
                )
            {
                return Ok((store.write(op).await?, 0));
            }
            Ok(self.apply(op))
        }
        .boxed()
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, StoreError>> {
        async move {
            self.alive()?;
            Ok(self.state.lock().unwrap().index())
        }
        .boxed()
    }

    fn ask(&self, question: Question) -> BoxFuture<'_, Result<Answer, StoreError>> {
        async move {
            self.alive()?;
            Ok(match question {
                Question::RenewSession(id) => {
                    let state = self.state.lock().unwrap();
                    let session = state.sessions().get(&id);
                    Answer::Session(session.map(|session| (**session).clone()))
                }
                Question::SwarmJoin => Answer::SwarmJoin(None),
                Question::SwarmServices => Answer::SwarmServices(Vec::new()),
                Question::Proxy(_) => Answer::Proxy(String::new()),
                Question::Leaving(_) | Question::Directories(_) | Question::Replicas(_) => {
                    Answer::Volumes(String::new())
                }
                Question::ApiLabels => Answer::ApiLabels(BTreeMap::new()),
                Question::Audit(_) => Answer::Audit,
                Question::ImageUses(_) => Answer::ImageUses(String::new()),
                Question::WorkerToken(..) => Answer::WorkerToken(false),
                Question::Status => Answer::Status(StatusReport {
                    leader: Some(NODE),
                    term: 3,
                    voters: vec![NODE],
                    logs: BTreeMap::from([(NODE, 7)]),
                    ..StatusReport::default()
                }),
            })
        }
        .boxed()
    }

    fn http(&self, call: HttpCall) -> BoxFuture<'_, Result<HttpReply, StoreError>> {
        async move {
            self.alive()?;
            let (server, _, me) = self.server.get().ok_or(StoreError::NoLeader)?;
            Ok(server
                .serve_call(
                    call,
                    Caller::rpc(Role::Worker, *me),
                    &PeerLimits::authenticated(),
                )
                .await)
        }
        .boxed()
    }

    fn contact(&self) -> Contact {
        let up = self.up.load(Ordering::SeqCst);
        Contact {
            leader: up.then_some(NODE),
            age: Duration::from_millis(if up { 0 } else { 1500 }),
        }
    }
}

/// The secrets of all servers here.
static SECRETS: LazyLock<ServerSecrets> = LazyLock::new(|| {
    let stack = Name::new("vagrant").unwrap();
    let dc = Name::new("dev").unwrap();
    let ca = Ca::generate(CLUSTER, &stack, &dc, clock::wall()).unwrap();
    let key = DataKey::generate();
    let token = Token::generate_server();
    let join_key = token.join_key().unwrap();
    ServerSecrets {
        data_key: *key.expose(),
        authority: CaRow {
            cert_pem: ca.cert_pem().to_owned(),
            sealed_key: seal(&key, new_cluster::CA_KEY, ca.key_der()).unwrap(),
            sealed_join_key: seal(&key, new_cluster::JOIN_KEY, join_key.seed()).unwrap(),
        },
        genesis: None,
    }
});

pub(super) fn member(id: NodeId, name: &str, role: Role) -> Member {
    Member {
        id,
        name: Name::new(name).unwrap(),
        role,
        address: format!("10.0.0.{}", id.0.as_u128()).parse().unwrap(),
        ports: PORTS,
        key: KeyFingerprint([id.0.as_bytes()[15]; 32]),
        boot: None,
        status: MemberStatus::Alive,
        since: ClusterTime(0),
        version: swarmer_cluster::VERSION.into(),
    }
}

const PORTS: Ports = Ports {
    rpc: 8300,
    http: 8500,
    https: 8501,
    dns: 53,
    registry: 5000,
    docker: 0,
};

/// The API of one node, and its parts.
pub(super) struct TestAgent {
    pub(super) api: Api,
    pub(super) server: Arc<Server>,
    pub(super) store: Arc<Store>,
    pub(super) local: Arc<LocalServices>,
    pub(super) leader: Arc<MemoryLeader>,
    /// Where the agent looks for its engine.
    pub(super) socket: PathBuf,
    _directory: TempDir,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Received {
    pub(super) status: u16,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl Received {
    pub(super) fn json(&self) -> Value {
        assert_eq!(self.header("content-type"), "application/json", "{self:?}");
        serde_json::from_str(&self.body).unwrap()
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn index(&self) -> u64 {
        self.header("x-consul-index").parse().unwrap()
    }

    pub(super) fn is(&self, status: u16, body: &str) {
        assert_eq!((self.status, self.body.as_str()), (status, body));
    }
}

async fn received(answer: Response) -> Received {
    let (head, body) = answer.into_parts();
    let headers = head.headers.iter().map(|(name, value)| {
        let value = String::from_utf8_lossy(value.as_bytes());
        (name.to_string(), value.into_owned())
    });
    let body = to_bytes(body, usize::MAX).await.unwrap();
    Received {
        status: head.status.as_u16(),
        headers: headers.collect(),
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

fn agent_of(id: NodeId, name: &str, role: Role, replica: bool) -> TestAgent {
    let store = Store::new(replica);
    let leader = Arc::new(MemoryLeader {
        store: Arc::downgrade(&store),
        state: Mutex::default(),
        time: Mutex::default(),
        up: AtomicBool::new(true),
        server: OnceLock::new(),
    });
    store.connect(Arc::clone(&leader) as Arc<dyn Leader>);

    let node = NodeRow {
        id,
        name: name.to_string(),
        address: format!("10.0.0.{}", id.0.as_u128()),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::from([("zone".into(), "a".into())]),
        owner: Some(id),
        create_index: 0,
        modify_index: 0,
    };
    let local = LocalServices::open(node, None).unwrap();
    let node = LocalNode::of(&member(id, name, role));
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let engine = replica.then(|| Arc::new(LocalEngine::new(&socket)));
    let engine = engine.ok_or("only a Swarm manager can handle this request; send it to a server");
    let parts = Parts::new(role, None, MachineStop::new(&node, &store), None, engine);
    if replica {
        let voters = Arc::new(|| [NODE].into());
        let own = Arc::clone(&node);
        let secrets = SECRETS.clone();
        let authority = Authority::new(own, CLUSTER, secrets, Arc::clone(&store), voters);
        let _ = parts.authority.set(authority);
    }
    let api = Api::new(
        node,
        Arc::clone(&store),
        Arc::clone(&local),
        parts,
        tokio::sync::watch::channel(String::new()).1,
        vec![Box::new(|| {
            vec![Metric::gauge("other_module", "").with(&[], 1.0)]
        })],
    );
    TestAgent {
        server: api.server(),
        api,
        store,
        local,
        leader,
        socket,
        _directory: directory,
    }
}

fn genesis() -> Op {
    Op::InitCluster(Box::new(Genesis {
        cluster: CLUSTER,
        ca: SECRETS.authority.clone(),
        ..test_harness::genesis("vagrant", "dev", 1, vec![member(NODE, "n1", Role::Server)])
    }))
}

impl TestAgent {
    /// A server `n1`, the only one, that holds its lease.
    pub(super) fn new() -> Self {
        let agent = agent_of(NODE, "n1", Role::Server, true);
        agent.leader.apply(genesis());
        let event = LeaseEvent::Held;
        agent.leader.apply(Op::Lease {
            node: NODE,
            boot: BOOT,
            event,
        });
        agent
    }

    /// A worker `w1` of that server's cluster, which holds the catalog and nothing else.
    pub(super) fn worker_of(server: &Self) -> Self {
        let join = Op::MemberJoin(Box::new(member(WORKER, "w1", Role::Worker)));
        server.leader.apply(join);
        let node = WORKER;
        let boot = BOOT;
        let event = LeaseEvent::Held;
        server.leader.apply(Op::Lease { node, boot, event });
        let agent = agent_of(WORKER, "w1", Role::Worker, false);
        agent
            .leader
            .server
            .set((
                Arc::clone(&server.server),
                Arc::clone(&server.store),
                WORKER,
            ))
            .ok()
            .unwrap();
        agent.store.replace(
            (*server.store.state()).clone(),
            server.store.state().index(),
        );
        agent
    }

    pub(super) async fn ask_as(
        &self,
        caller: Caller,
        method: &str,
        uri: &str,
        body: impl AsRef<[u8]>,
    ) -> Received {
        let body = Bytes::copy_from_slice(body.as_ref());
        let request = HttpRequest::builder().method(method).uri(uri);
        // The listener answers what is no request at all.
        let Ok(request) = request.body(Body::from(body)) else {
            return received(Problem::Query.into_response()).await;
        };
        received(self.server.answer(request, caller, None).await).await
    }

    pub(super) async fn ask(&self, method: &str, uri: &str, body: impl AsRef<[u8]>) -> Received {
        self.ask_as(Caller::plain(Via::Host), method, uri, body)
            .await
    }

    pub(super) async fn get(&self, uri: &str) -> Received {
        self.ask("GET", uri, "").await
    }

    pub(super) async fn put(&self, uri: &str, body: impl AsRef<[u8]>) -> Received {
        self.ask("PUT", uri, body).await
    }
}
