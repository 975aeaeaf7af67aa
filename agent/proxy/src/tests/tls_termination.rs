//! Requests through load balancers and CDNs, and the challenges of a CA that follows their redirects.

use rustls::pki_types::{CertificateDer, ServerName};
use swarmer_core::proxy::protocol::AgentMessage;
use swarmer_core::proxy::site::Site;
use swarmer_runtime::pki::tls::any_server_config;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::harness::*;

const HTTPS: &str = "X-Forwarded-Proto: https\r\n";

fn trust(proxy: &Proxy, network: &str) {
    let trusted = vec![network.parse().unwrap()];
    proxy
        .shared
        .take(AgentMessage::Serve { web: true, trusted });
}

fn restricted() -> Site {
    Site {
        allow: vec!["203.0.113.0/24".parse().unwrap()],
        ..site("a.test")
    }
}

#[tokio::test]
async fn only_a_trusted_load_balancer_is_served_on_port_80() {
    let backend = Backend::ok().await;
    let proxy = Proxy::start(vec![(restricted(), vec![backend.address])]).await;
    for (trusted, header, client, status) in [
        ("127.0.0.1/32", HTTPS, "203.0.113.7", 200),
        (
            "127.0.0.1/32",
            "Forwarded: proto=https\r\n",
            "203.0.113.7",
            200,
        ),
        ("127.0.0.1/32", HTTPS, "192.0.2.1", 403),
        (
            "127.0.0.1/32",
            "X-Forwarded-Proto: http\r\n",
            "203.0.113.7",
            308,
        ),
        ("10.0.0.0/8", HTTPS, "203.0.113.7", 308),
    ] {
        trust(&proxy, trusted);
        let request =
            format!("GET / HTTP/1.1\r\nHost: a.test\r\n{header}X-Forwarded-For: {client}\r\n\r\n");
        let (head, _) = proxy.connect_plain().await.exchange(&request).await;
        assert_eq!(head.status(), status, "{trusted} {request}");
    }
    let received = backend.requests();
    assert_eq!(received.len(), 2);
    assert_eq!(received[1].headers("x-forwarded-proto"), ["https"]);
}

#[tokio::test]
async fn a_client_cannot_choose_its_address_behind_a_balancer_that_sends_forwarded() {
    let backend = Backend::ok().await;
    let proxy = Proxy::start(vec![(restricted(), vec![backend.address])]).await;
    trust(&proxy, "127.0.0.1/32");
    for (client, other_headers, status) in [
        ("203.0.113.7", "", 200),
        (
            "\"203.0.113.7:4711\"",
            "X-Forwarded-For: 203.0.113.7\r\n",
            200,
        ),
        ("\"[2001:db8::1]\"", "", 403),
        (
            "192.0.2.1",
            "X-Forwarded-For: 203.0.113.7\r\nX-Forwarded-Proto: https\r\n",
            308,
        ),
    ] {
        let request = format!(
            "GET / HTTP/1.1\r\nHost: a.test\r\n{other_headers}Forwarded: for={client};proto=https\r\n\r\n"
        );
        let (head, _) = proxy.connect_plain().await.exchange(&request).await;
        assert_eq!(head.status(), status, "{request}");
    }
}

#[tokio::test]
async fn port_80_redirects_the_requests_that_port_443_would_serve() {
    let sites = ["a.test/shop", "a.test/.well-known/acme-challenge", "b.test"];
    let proxy = Proxy::start(sites.map(|place| (site(place), Vec::new())).into()).await;
    proxy
        .shared
        .take(AgentMessage::Certificate("b.test".to_owned(), None));
    for (trusted, host, path, status) in [
        ("10.0.0.0/8", "a.test", "/%73hop", 308),
        (
            "10.0.0.0/8",
            "a.test",
            "/.well-known/acme-challenge/a.b",
            308,
        ),
        (
            "10.0.0.0/8",
            "b.test",
            "/.well-known/acme-challenge/a.b",
            404,
        ),
        ("10.0.0.0/8", "b.test", "/", 503),
        ("127.0.0.1/32", "b.test", "/", 308),
    ] {
        trust(&proxy, trusted);
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
        let (head, _) = proxy.connect_plain().await.exchange(&request).await;
        assert_eq!(head.status(), status, "{trusted} {request}");
    }
}

#[tokio::test]
async fn websockets_work_behind_a_load_balancer_on_port_80() {
    let backend = Backend::start(|mut wire| async move {
        wire.head().await;
        wire.send(
            "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
        )
        .await;
        let message = wire.read(4).await.unwrap();
        wire.send(message).await;
    });
    let proxy = Proxy::before(&backend.await).await;
    trust(&proxy, "127.0.0.1/32");
    let mut wire = proxy.connect_plain().await;
    let request = format!(
        "GET / HTTP/1.1\r\nHost: a.test\r\n{HTTPS}Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
    );
    assert_eq!(wire.exchange(request).await.0.status(), 101);
    wire.send("ping").await;
    assert_eq!(wire.read(4).await.unwrap(), b"ping");
}

#[tokio::test]
async fn challenges_are_answered_on_both_ports_before_access_checks_and_redirects() {
    let backend = Backend::ok().await;
    let mut locked = restricted();
    locked.redirects = vec!["www.a.test".to_owned()];
    let tasks = vec![backend.address];
    let proxy = Proxy::start(vec![(locked, tasks.clone()), (site("b.test"), tasks)]).await;
    let tokens = [("t-1".to_owned(), "t-1.thumbprint".to_owned())];
    proxy.shared.take(AgentMessage::Challenges(tokens.into()));
    for host in ["a.test", "www.a.test"] {
        let request =
            format!("GET /.well-known/acme-challenge/t-1 HTTP/1.1\r\nHost: {host}\r\n\r\n");
        for mut wire in [proxy.connect().await, proxy.connect_plain().await] {
            assert_eq!(wire.exchange(&request).await.1.trim(), "t-1.thumbprint");
        }
    }
    // Other tokens are the application's, and are subject to its access checks.
    let path = "/.well-known/acme-challenge/other";
    let (locked, open) = tokio::join!(
        proxy.get("a.test", path, &[]),
        proxy.get("b.test", path, &[])
    );
    assert_eq!((locked.0.status(), &*open.1), (403, "ok"));
}

/// The certificate that a handshake gets. An IP address as `name` sends no SNI.
async fn certificate(proxy: &Proxy, name: &'static str) -> Option<CertificateDer<'static>> {
    let stream = TcpStream::connect(proxy.https).await.unwrap();
    let connector = TlsConnector::from(any_server_config());
    let handshake = Box::pin(connector.connect(ServerName::try_from(name).unwrap(), stream));
    let stream = promptly(handshake).await.ok()?;
    stream.get_ref().1.peer_certificates()?.first().cloned()
}

#[tokio::test]
async fn handshakes_without_sni_and_names_without_a_certificate_get_the_default() {
    let proxy = Proxy::start(vec![
        (site("a.test"), Vec::new()),
        (site("new.test"), Vec::new()),
    ])
    .await;
    proxy
        .shared
        .take(AgentMessage::Certificate("new.test".to_owned(), None));
    let default = certificate(&proxy, "127.0.0.1").await.unwrap();
    assert_eq!(certificate(&proxy, "new.test").await.unwrap(), default);
    assert_ne!(certificate(&proxy, "a.test").await.unwrap(), default);
    assert_eq!(certificate(&proxy, "unknown.test").await, None);
}
