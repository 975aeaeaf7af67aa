//! Which key exchange each kind of client gets.

use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CommonState, HandshakeKind, NamedGroup, SupportedProtocolVersion};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::*;
use crate::pki::proxy::{PeerTls, default_certificate};
use crate::pki::verify::AnyCertificate;
use crate::task::clock;

type Groups<'a> = &'a [&'static dyn SupportedKxGroup];

fn client(version: &'static SupportedProtocolVersion, groups: Groups<'_>) -> Arc<ClientConfig> {
    let provider = CryptoProvider {
        kx_groups: groups.to_vec(),
        ..Arc::unwrap_or_clone(tls::provider())
    };
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth();
    Arc::new(config)
}

/// The key exchange of a handshake that took no extra round trip.
fn group_of(connection: &CommonState) -> NamedGroup {
    assert_eq!(connection.handshake_kind(), Some(HandshakeKind::Full));
    connection.negotiated_key_exchange_group().unwrap().name()
}

#[tokio::test]
async fn the_proxy_prefers_ml_kem_and_then_x25519() {
    let certificate = SingleCertAndKey::from(default_certificate(clock::wall()).unwrap());
    let proxy = WebTls::new(Arc::new(certificate)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let all = [X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    for (version, offered, expected) in [
        (&TLS13, &all[..], NamedGroup::X25519MLKEM768),
        (&TLS13, &all[1..], NamedGroup::X25519),
        (&TLS13, &all[2..], NamedGroup::secp256r1),
        (&TLS13, &all[3..], NamedGroup::secp384r1),
        (&TLS12, &all[..], NamedGroup::X25519),
        (&TLS12, &[SECP384R1, SECP256R1, X25519], NamedGroup::X25519),
    ] {
        let visitor = TcpStream::connect(address).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let connector = TlsConnector::from(client(version, offered));
        let (visitor, _accepted) = tokio::join!(
            Box::pin(connector.connect(address.ip().into(), visitor)),
            Box::pin(proxy.accept(accepted))
        );
        assert_eq!(group_of(visitor.unwrap().get_ref().1), expected);
    }
}

#[test]
fn t1_nodes_use_ml_kem_and_older_clients_x25519() {
    let time = Time::new();
    let ca = ca(CLUSTER, time.now());
    let server = Node::new(&ca, 1, Role::Server, &time);
    let worker = Node::new(&ca, 2, Role::Worker, &time);
    for (client, server) in [
        (worker.rpc_client(), server.rpc_server()),
        (join_client_config().unwrap(), server.join_server()),
    ] {
        let (end, _) = connect(client, server).unwrap();
        assert_eq!(group_of(&end), NamedGroup::X25519MLKEM768);
    }
    let https = tls::https_server_config(server.store.clone()).unwrap();
    let (end, _) = connect(client(&TLS13, &[X25519, SECP256R1, SECP384R1]), https).unwrap();
    assert_eq!(group_of(&end), NamedGroup::X25519);
}

#[test]
fn proxies_use_ml_kem_among_each_other() {
    let now = clock::wall();
    let ca = ca(CLUSTER, now);
    let node = NodeId::from_u128(1);
    let key = NodeKey::generate().unwrap();
    let request = Csr::new(&key, "proxy").unwrap();
    let certificate = ca.sign_proxy(&request, node, now, Lifetime::default());
    let peer = PeerTls::new(ca.cert_pem(), &certificate.unwrap(), &key.pem()).unwrap();
    let client = ClientConnection::new(peer.client, PeerTls::name_of(node).unwrap()).unwrap();
    let (end, _) = shake(client, ServerConnection::new(peer.server).unwrap()).unwrap();
    assert_eq!(group_of(&end), NamedGroup::X25519MLKEM768);
}
