//! The client against small servers on loopback.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hyper::Request;
use hyper::header::AUTHORIZATION;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::{AddressFilter, HttpClient, Proxies};
use crate::task::spawn;

/// A public address that is reserved for documentation (RFC 5737).
const PUBLIC: &str = "203.0.113.7";

type Heads = Arc<Mutex<Vec<String>>>;

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap().to_lowercase()
}

/// Starts a server that sends `answers` in order, one for each request, and records the requests' heads.
async fn server(answers: Vec<String>) -> (SocketAddr, Heads) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let heads = Heads::default();
    let seen = Arc::clone(&heads);
    let _ = spawn("server", async move {
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            let head = read_head(&mut stream).await;
            seen.lock().unwrap().push(head);
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (address, heads)
}

fn fine() -> String {
    "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfine".to_owned()
}

fn get(url: &str) -> Request<Bytes> {
    Request::get(url).body(Bytes::new()).unwrap()
}

fn proxies(https: SocketAddr, http: SocketAddr, no_proxy: &'static str) -> Arc<Proxies> {
    Arc::new(Proxies::read(move |name| match name {
        "https_proxy" => Some(format!("http://user:p%40ss@{https}")),
        "HTTP_PROXY" => Some(http.to_string()),
        "NO_PROXY" => Some(no_proxy.to_owned()),
        _ => None,
    }))
}

/// A TLS server for [`PUBLIC`] behind a proxy that takes CONNECT.
async fn tls_behind_proxy() -> (SocketAddr, Heads, Arc<ClientConfig>) {
    let made = rcgen::generate_simple_self_signed(vec![PUBLIC.to_owned()]).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key)
        .unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate).unwrap();
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let origin = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin_address = origin.local_addr().unwrap();
    let _ = spawn("origin", async move {
        let (stream, _) = origin.accept().await.unwrap();
        let tls = TlsAcceptor::from(Arc::new(server)).accept(stream).await;
        let mut tls = tls.unwrap();
        let head = read_head(&mut tls).await;
        assert!(head.starts_with("get /path http/1.1"), "{head}");
        tls.write_all(fine().as_bytes()).await.unwrap();
        tls.shutdown().await.unwrap();
    });
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap();
    let heads = Heads::default();
    let seen = Arc::clone(&heads);
    let _ = spawn("proxy", async move {
        let (mut stream, _) = proxy.accept().await.unwrap();
        let head = read_head(&mut stream).await;
        seen.lock().unwrap().push(head);
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut origin = TcpStream::connect(origin_address).await.unwrap();
        let _ = copy_bidirectional(&mut stream, &mut origin).await;
    });
    (address, heads, Arc::new(client))
}

#[tokio::test]
async fn public_addresses_are_reached_through_the_proxy_and_private_ones_directly() {
    let (https, connects, tls) = tls_behind_proxy().await;
    let (http, requests) = server(vec![fine()]).await;
    let client = HttpClient::new()
        .with_tls(tls)
        .with_proxies(proxies(https, http, ""));
    let answer = client.send(get(&format!("https://{PUBLIC}/path"))).await;
    assert_eq!(answer.unwrap().into_body(), "fine");
    let head = connects.lock().unwrap().remove(0);
    assert!(
        head.starts_with("connect 203.0.113.7:443 http/1.1"),
        "{head}"
    );
    let credentials = "proxy-authorization: basic dxnlcjpwqhnz\r\n";
    assert!(head.contains(credentials), "{head}");
    let answer = client.send(get(&format!("http://{PUBLIC}/path"))).await;
    assert_eq!(answer.unwrap().into_body(), "fine");
    let head = requests.lock().unwrap().remove(0);
    assert!(
        head.starts_with("get http://203.0.113.7/path http/1.1"),
        "{head}"
    );
    let (direct, heads) = server(vec![fine()]).await;
    client
        .send(get(&format!("http://{direct}/path")))
        .await
        .unwrap();
    let head = heads.lock().unwrap().remove(0);
    assert!(head.starts_with("get /path http/1.1"), "{head}");
}

#[tokio::test]
async fn no_proxy_names_hosts_domains_and_networks() {
    let proxy: SocketAddr = "127.0.0.1:3128".parse().unwrap();
    let proxies = proxies(proxy, proxy, "example.invalid, 198.51.100.0/24,203.0.113.8");
    for (host, proxied) in [
        ("other.invalid", true),
        ("badexample.invalid", true),
        ("api.example.invalid", false),
        ("EXAMPLE.invalid", false),
        ("203.0.113.7", true),
        ("203.0.113.8", false),
        ("198.51.100.1", false),
        ("169.254.169.254", false),
        ("10.1.2.3", false),
        ("100.64.0.1", false),
        ("localhost", false),
        ("[fd00:ec2::254]", false),
        ("[2001:db8::1]", true),
    ] {
        let uri = format!("https://{host}/").parse().unwrap();
        let found = proxies.of(&uri, &format!("{host}:443")).await.unwrap();
        assert_eq!(found.is_some(), proxied, "{host}");
    }
    let wrong = Proxies::read(|_| Some("https://proxy:1".to_owned()));
    let uri = format!("https://{PUBLIC}/").parse().unwrap();
    let error = wrong.of(&uri, "203.0.113.7:443").await.err().unwrap();
    assert_eq!(error, "in HTTPS_PROXY must be http://HOST:PORT");
}

#[tokio::test]
async fn a_proxy_s_refusal_names_the_proxy_without_its_password() {
    let refusal = "HTTP/1.1 407 Denied\r\ncontent-length: 0\r\n\r\n".to_owned();
    let (proxy, _) = server(vec![refusal]).await;
    let url = format!("http://user:p@ss/w#rd@{proxy}");
    let proxies = Proxies::read(|name| (name == "HTTPS_PROXY").then(|| url.clone()));
    let client = HttpClient::new().with_proxies(Arc::new(proxies));
    let uri = format!("https://{PUBLIC}/").parse().unwrap();
    let error = client.check_connection(&uri).await.unwrap_err();
    let expected = format!(
        "the proxy {proxy} cannot connect to {PUBLIC}:443: 407 Proxy Authentication Required"
    );
    assert_eq!(error.cause.to_string(), expected);
}

#[tokio::test]
async fn a_name_does_not_lead_around_the_address_filter() {
    let filter: AddressFilter = Arc::new(|address| !address.ip().is_loopback());
    let client = HttpClient::new().restricted_to(filter);
    let error = client.send(get("http://localhost:1/")).await.unwrap_err();
    assert!(error.to_string().contains("is not allowed"), "{error}");
}

#[tokio::test]
async fn credentials_do_not_follow_a_redirect_to_another_host() {
    let (second, second_heads) = server(vec![fine()]).await;
    let to = |place: String| {
        format!("HTTP/1.1 302 Found\r\nlocation: {place}\r\ncontent-length: 0\r\n\r\n")
    };
    let other = format!("http://localhost:{}/", second.port());
    let (first, first_heads) = server(vec![to("/next".to_owned()), to(other)]).await;
    let mut request = get(&format!("http://{first}/"));
    let token = "Bearer t".parse().unwrap();
    request.headers_mut().insert(AUTHORIZATION, token);
    let client = HttpClient::new().with_max_redirects(2);
    let answer = client.open(request.clone()).await.unwrap();
    assert_eq!(answer.status(), 200);
    let has_token = |head: &String| head.contains("bearer t");
    assert!(first_heads.lock().unwrap().iter().all(has_token));
    assert!(!second_heads.lock().unwrap().iter().any(has_token));
}
