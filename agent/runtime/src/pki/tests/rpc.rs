//! Port 8300 between members.

use rustls::server::ServerSessionMemoryCache;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{HandshakeKind, PeerIncompatible};

use super::*;
use crate::pki::verify::AnyCertificate;

fn identity_of(certs: Option<&[rustls::pki_types::CertificateDer<'_>]>) -> PeerIdentity {
    PeerIdentity::from_der(certs.unwrap().first().unwrap()).unwrap()
}

#[test]
fn members_see_each_others_identity() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    let (client, end) = connect(worker.rpc_client(), server.rpc_server()).unwrap();

    let caller = identity_of(end.peer_certificates());
    assert_eq!(
        (caller.role, caller.node),
        (Role::Worker, NodeId::from_u128(2))
    );
    assert_eq!(caller.key, worker.key.fingerprint());
    assert_eq!(caller.not_after, at(START + 72 * HOUR));
    let called = identity_of(client.peer_certificates());
    assert_eq!(
        (called.role, called.node),
        (Role::Server, NodeId::from_u128(1))
    );
    assert_eq!(called.cluster, CLUSTER);
}

#[test]
fn t1_no_side_resumes_a_session() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);

    // A client that wants to resume sessions connects to Swarmer's server.
    let mut eager = (*worker.rpc_client()).clone();
    eager.resumption = rustls::client::Resumption::default();
    eager.enable_early_data = true;
    let eager = Arc::new(eager);
    let server_config = server.rpc_server();
    for round in 1..=2 {
        let (client, end) = connect(eager.clone(), server_config.clone()).unwrap();
        assert_eq!(
            client.handshake_kind(),
            Some(HandshakeKind::Full),
            "{round}"
        );
        assert_eq!(client.tls13_tickets_received(), 0);
        assert!(end.peer_certificates().is_some());
    }

    // Swarmer's client connects to a server that issues session tickets.
    let mut generous = (*server.rpc_server()).clone();
    generous.session_storage = ServerSessionMemoryCache::new(16);
    generous.send_tls13_tickets = 2;
    let generous = Arc::new(generous);
    let ours = worker.rpc_client();
    for round in 1..=2 {
        let (client, _) = connect(ours.clone(), generous.clone()).unwrap();
        assert_eq!(client.tls13_tickets_received(), 2, "the server is generous");
        assert_eq!(
            client.handshake_kind(),
            Some(HandshakeKind::Full),
            "{round}"
        );
    }
}

#[test]
fn t1_tls_1_2_is_refused_on_both_protocols() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    for (alpn, server_config) in [
        (ALPN_RPC, server.rpc_server()),
        (ALPN_JOIN, server.join_server()),
    ] {
        let mut old = ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&TLS12])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate))
            .with_no_client_auth();
        old.alpn_protocols = vec![alpn.to_vec()];
        let failed = connect(Arc::new(old), server_config).unwrap_err();
        assert!(
            matches!(
                failed,
                Failed::Server(rustls::Error::PeerIncompatible(
                    PeerIncompatible::SupportedVersionsExtensionRequired
                        | PeerIncompatible::Tls12NotOfferedOrEnabled
                ))
            ),
            "{failed:?}"
        );
    }
}

#[test]
fn t1_rpc_needs_a_certificate_and_a_join_reveals_none() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let stranger = join_client_config().unwrap();
    let (client, _) = connect(stranger.clone(), server.join_server()).unwrap();
    let shown = client.peer_certificates().unwrap().first().unwrap();
    let read = PeerIdentity::from_der(shown);
    assert_eq!(read, Err(PkiError::Identity(IdentityError::NoIdentity)));

    // Each config serves only its own protocol.
    let failed = connect(stranger.clone(), server.rpc_server()).unwrap_err();
    assert!(matches!(
        failed,
        Failed::Server(rustls::Error::NoApplicationProtocol)
    ));
    let mut bare = (*stranger).clone();
    bare.alpn_protocols = vec![ALPN_RPC.to_vec()];
    let failed = connect(Arc::new(bare), server.rpc_server()).unwrap_err();
    assert!(matches!(
        failed,
        Failed::Server(rustls::Error::NoCertificatesPresented)
    ));
}

#[test]
fn a_node_without_a_ca_only_answers_joins() {
    let time = Time::new();
    let blank = Node::blank(&time);
    let refused = Some(PkiError::Tls(TlsError::NotJoined));
    let store = || blank.store.clone();
    assert_eq!(tls::rpc_server_config(store()).err(), refused);
    assert_eq!(tls::https_server_config(store()).err(), refused);
    assert_eq!(tls::rpc_client_config(store()).err(), refused);
    assert_eq!(tls::https_client_config(store()).err(), refused);
    assert_eq!(blank.store.check(), Err(Refused::NoTrust));
    connect(join_client_config().unwrap(), blank.join_server()).expect("joins are answered");
}

#[test]
fn open_ports_and_clients_use_a_renewed_certificate() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    let server_config = server.rpc_server();
    let client_config = worker.rpc_client();
    time.pass(71 * HOUR);
    server.renew(&ca, 1, Role::Server);
    worker.renew(&ca, 2, Role::Worker);
    time.pass(2 * HOUR);
    connect(client_config, server_config)
        .expect("the first certificates have expired, the second have not");
}

#[test]
fn t5_both_sides_report_an_expired_certificate() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    time.pass(72 * HOUR + 1);
    let expired = Refused::Expired {
        not_after: at(START + 72 * HOUR),
        now: time.now(),
    };
    assert_eq!(server.store.check(), Err(expired.clone()));
    let failed = connect(worker.rpc_client(), server.rpc_server()).unwrap_err();
    let refused = failed.refused_by_client();
    assert_eq!(refused, expired);
    assert_eq!(
        refused.to_string(),
        "the certificate expired at Jan 18 08:00:00 2027 +00:00; the current time is Jan 18 08:00:01 2027 +00:00"
    );

    server.renew(&ca, 1, Role::Server);
    let failed = connect(worker.rpc_client(), server.rpc_server()).unwrap_err();
    assert_eq!(failed.refused_by_server(), expired);
    worker.renew(&ca, 2, Role::Worker);
    connect(worker.rpc_client(), server.rpc_server()).expect("it works again without a restart");
}

#[test]
fn a_clock_may_be_a_day_behind_and_no_more() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    let csr = Csr::new(&worker.key, "web").unwrap();
    let cert = sign(&ca, &csr, 2, Role::Worker, time.now());
    let late = Time::new();
    late.0.store(START - 23 * HOUR, Ordering::Relaxed);
    let slow = worker.at_time(&ca, &cert, &late);
    connect(slow.rpc_client(), server.rpc_server())
        .expect("certificates are valid from the day before");

    late.0.store(0, Ordering::Relaxed);
    let failed = connect(slow.rpc_client(), server.rpc_server()).unwrap_err();
    let refused = failed.refused_by_client();
    let begins = at(START - 24 * HOUR);
    assert_eq!(
        refused,
        Refused::NotYetValid {
            not_before: begins,
            now: at(0)
        }
    );
    assert!(
        refused
            .to_string()
            .contains("check the clocks of both machines")
    );
}

#[test]
fn certificates_of_another_cluster_or_ca_are_refused() {
    let time = Time::new();
    let ours = ca(CLUSTER, time.now());
    let other = ca(OTHER_CLUSTER, time.now());
    let forged = ca(CLUSTER, time.now());
    let server = Node::new(&ours, 1, Role::Server, &time);
    let member = Node::new(&ours, 2, Role::Server, &time);
    let lost = Node::new(&other, 3, Role::Server, &time);
    let impostor = Node::new(&forged, 4, Role::Server, &time);

    let refused = connect(member.rpc_client(), lost.rpc_server()).unwrap_err();
    assert_eq!(
        refused.refused_by_client(),
        Refused::OtherCluster {
            ours: CLUSTER,
            theirs: OTHER_CLUSTER
        }
    );
    let refused = connect(member.rpc_client(), impostor.rpc_server()).unwrap_err();
    assert_eq!(refused.refused_by_client(), Refused::OtherCa);

    // The callers now accept any server certificate, so the server must refuse them.
    for (caller, wanted) in [
        (
            &lost,
            Refused::OtherCluster {
                ours: CLUSTER,
                theirs: OTHER_CLUSTER,
            },
        ),
        (&impostor, Refused::OtherCa),
    ] {
        let mut client_config = (*caller.rpc_client()).clone();
        client_config
            .dangerous()
            .set_certificate_verifier(Arc::new(AnyCertificate));
        let failed = connect(Arc::new(client_config), server.rpc_server()).unwrap_err();
        assert_eq!(failed.refused_by_server(), wanted);
    }
}

#[test]
fn t6_the_rpc_port_refuses_operators() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let person = Node::new(&ca, 9, Role::Operator, &time);
    let failed = connect(person.rpc_client(), server.rpc_server()).unwrap_err();
    let found = Role::Operator;
    assert_eq!(failed.refused_by_server(), Refused::WrongRole { found });
}

#[test]
fn clients_refuse_workers_and_operators_as_servers() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    let person = Node::new(&ca, 9, Role::Operator, &time);
    let failed = connect(server.rpc_client(), worker.rpc_server()).unwrap_err();
    let found = Role::Worker;
    assert_eq!(failed.refused_by_client(), Refused::WrongRole { found });
    let failed = connect(worker.rpc_client(), person.rpc_server()).unwrap_err();
    assert!(matches!(failed.refused_by_client(), Refused::Invalid(_)));
}

#[test]
fn a_stolen_certificate_is_useless_without_its_key() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    // Certificates are public; the thief has another key.
    let (client, _) = connect(worker.rpc_client(), server.rpc_server()).unwrap();
    let seen = client.peer_certificates().unwrap().to_vec();
    let own = NodeKey::generate().unwrap().rustls();
    let own = tls::provider().key_provider.load_private_key(own).unwrap();
    let stolen = CertifiedKey::new(seen, own);
    for (client_config, alpn) in [
        (worker.rpc_client(), ALPN_RPC),
        (join_client_config().unwrap(), ALPN_JOIN),
    ] {
        let thief = ServerConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_no_client_auth();
        let mut thief = thief.with_cert_resolver(Arc::new(SingleCertAndKey::from(stolen.clone())));
        thief.alpn_protocols = vec![alpn.to_vec()];
        let failed = connect(client_config, Arc::new(thief)).unwrap_err();
        assert_eq!(failed.refused_by_client(), Refused::NotItsKey);
    }
}
