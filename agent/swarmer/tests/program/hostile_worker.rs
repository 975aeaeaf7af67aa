//! What a worker token, or root on one worker, is not enough for. The attacker speaks the agents' own
//! protocol to a demo cluster.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::demo_cluster::{Demo, succeed};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::Value;
use swarmer_api::credentials::NodeCredentials;
use swarmer_api::join_client::JoinChannel;
use swarmer_cluster::peers::connections::Peers;
use swarmer_cluster::peers::messages::Call;
use swarmer_core::model::{
    BootId, ClusterTime, Member, MemberStatus, Name, NodeId, NodeRow, Op, Ports, Registration,
    RequestId, Requester, Role, ServiceRow,
};
use swarmer_plan::registry::tag_key;
use swarmer_runtime::pki::{CertStore, Csr, NodeKey, Token, tls};

const SERVER: usize = 0;
const WORKER: usize = 1;
const PATIENCE: Duration = Duration::from_secs(20);

fn address(demo: &Demo, number: usize, port: &str) -> SocketAddr {
    demo.text(number, port).parse().unwrap()
}

/// What root on the worker finds there.
struct Stolen {
    credentials: NodeCredentials,
    key: NodeKey,
    server: SocketAddr,
}

impl Stolen {
    fn from(demo: &Demo) -> Self {
        let data = demo.dir.path().join("worker-1/data");
        let file = fs::read(data.join("credentials.json")).unwrap();
        let mut file: Value = serde_json::from_slice(&file).unwrap();
        Self {
            credentials: serde_json::from_value(file["body"].take()).unwrap(),
            key: NodeKey::from_der(&fs::read(data.join("node.key")).unwrap()).unwrap(),
            server: address(demo, SERVER, "rpc"),
        }
    }

    /// Has the server commit `op` in the worker's name; returns its answer.
    async fn write(&self, op: Op) -> String {
        let certificates = CertStore::empty();
        certificates.trust(&self.credentials.ca).unwrap();
        let own = &self.credentials.certificate;
        certificates.replace(own, &self.key).unwrap();
        let client = tls::rpc_client_config(certificates).unwrap();
        let tls = Arc::new(move || Arc::clone(&client));
        let peers = Peers::new(self.credentials.cluster, tls);
        let request = RequestId {
            node: self.credentials.node,
            boot: BootId(666),
            seq: 1,
            settled: 0,
        };
        let call = Call::Write(request, Requester::Agent, op);
        let (id, _) = self.credentials.servers.iter().next().unwrap();
        match peers.call_at(*id, self.server, &call, PATIENCE).await {
            Ok(_) => "done".to_owned(),
            Err(error) => error.to_string(),
        }
    }
}

fn service(node: NodeRow, id: &str, name: &str, port: u16) -> Op {
    let service = ServiceRow {
        id: id.to_owned(),
        ..ServiceRow::new(&node.name, name, port)
    };
    Op::Register(Box::new(Registration {
        node,
        skip_node_update: true,
        services: vec![service],
        checks: Vec::new(),
    }))
}

#[tokio::test]
async fn t6_root_on_a_worker_can_not_serve_the_clusters_images() {
    let demo = Demo::start(1, 1);
    let stolen = Stolen::from(&demo);
    let own = stolen.credentials.node;
    let row = |name: &str, id: NodeId, owner: Option<NodeId>| NodeRow {
        id,
        name: name.to_owned(),
        address: address(&demo, WORKER, "rpc").ip().to_string(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner,
        create_index: 0,
        modify_index: 0,
    };
    let worker = || row("worker-1", own, Some(own));
    let printer = || row("printer", NodeId::from_u128(7), None);
    let image = Op::InternalPut {
        key: tag_key("team/app", "latest"),
        value: Some("{}".into()),
        expect: None,
    };
    let agents = "only the cluster's own agents";
    for (op, answer) in [
        (image, "a worker may not make that change"),
        (service(worker(), "mine", "registry", 5000), agents),
        (service(worker(), "REGISTRY", "mine", 5000), agents),
        (service(printer(), "mine", "Registry", 5000), agents),
        (service(worker(), "web", "web", 80), "done"),
    ] {
        let found = stolen.write(op.clone()).await;
        assert!(found.contains(answer), "{op:?}: {found}");
    }

    // Docker sends the password to whoever has a certificate for the registry's name.
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(der(&stolen.credentials.ca)).unwrap();
    let provider = tls::provider();
    let docker = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
    let docker = docker.build().unwrap();
    let shown = der(&stolen.credentials.certificate);
    for (name, trusted) in [
        ("worker-1.node.dev.demo", true),
        ("registry.service.dev.demo", false),
    ] {
        let name = ServerName::try_from(name).unwrap();
        let judged = docker.verify_server_cert(&shown, &[], &name, &[], UnixTime::now());
        assert_eq!(judged.is_ok(), trusted, "{name:?}: {judged:?}");
    }
}

/// A worker that says that its agent listens at `at`.
fn claim(key: &NodeKey, name: &str, at: IpAddr, rpc: u16) -> Member {
    Member {
        id: NodeId::from_u128(666),
        name: Name::new(name).unwrap(),
        role: Role::Worker,
        address: at,
        ports: Ports {
            rpc,
            ..Ports::default()
        },
        key: key.fingerprint(),
        boot: None,
        status: MemberStatus::Lapsed,
        since: ClusterTime::default(),
        version: String::new(),
    }
}

#[tokio::test]
async fn t8_a_worker_token_gets_no_certificate_for_another_machines_address() {
    let demo = Demo::start(1, 0);
    let token = fs::read_to_string(demo.dir.path().join("worker.token")).unwrap();
    let token = Token::parse(token.trim()).unwrap();
    let server = address(&demo, SERVER, "rpc");
    let key = NodeKey::generate().unwrap();
    let csr = Csr::new(&key, "thief").unwrap();
    let nobody = IpAddr::from([127, 199, 99, 9]);
    for (at, why) in [
        (server.ip(), "a different node answers at"),
        (nobody, "does not answer at"),
    ] {
        let channel = JoinChannel::open(server, &token, &csr, "thief")
            .await
            .unwrap();
        let joined = channel.join(claim(&key, "thief", at, server.port())).await;
        let error = joined.expect_err("it got a certificate").to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn t9_a_revoked_token_is_void_on_open_connections_too() {
    let demo = Demo::start(1, 0);
    let server = address(&demo, SERVER, "rpc");
    let socket = demo.dir.path().join("server-1/data/swarmer.sock");
    let socket = socket.to_str().unwrap();
    let key = NodeKey::generate().unwrap();
    let csr = Csr::new(&key, "thief").unwrap();
    for role in [Role::Worker, Role::Operator] {
        let file = demo.dir.path().join(format!("{role}.token"));
        let token = Token::parse(fs::read_to_string(file).unwrap().trim()).unwrap();
        let channel = JoinChannel::open(server, &token, &csr, "thief")
            .await
            .unwrap();
        let id = token.id().to_string();
        succeed(&["token", "revoke", &id, "--socket", socket]);
        let answer = match role {
            Role::Operator => channel.login().await.map(|_| ()),
            _ => {
                let member = claim(&key, "thief", server.ip(), server.port());
                channel.join(member).await.map(|_| ())
            }
        };
        let error = answer.expect_err("it was served").to_string();
        assert!(error.contains("was revoked"), "{error}");
    }
}
