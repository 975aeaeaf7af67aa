//! The client against small servers on loopback.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::AUTHORIZATION;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::{AddressFilter, Cause, HttpClient, Proxies, tcp};
use crate::task::spawn;

/// A name that never resolves (RFC 6761), so that only a proxy can reach it.
const PUBLIC: &str = "public.invalid";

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

fn redirect(to: &str) -> String {
    format!("HTTP/1.1 302 Found\r\nlocation: {to}\r\ncontent-length: 0\r\n\r\n")
}

fn get(url: &str) -> Request<Bytes> {
    Request::get(url).body(Bytes::new()).unwrap()
}

fn proxies(https: SocketAddr, http: SocketAddr, no_proxy: &'static str) -> Arc<Proxies> {
    Arc::new(Proxies::read(move |name| match name {
        "https_proxy" => Some(format!("http://user:p%40ss@{https}")),
        "HTTP_PROXY" => Some(format!("user:p@ss@{http}")),
        "NO_PROXY" => Some(no_proxy.to_owned()),
        _ => None,
    }))
}

/// A TLS server for [`PUBLIC`] that takes one connection, and the configuration that trusts it.
async fn tls_server() -> (SocketAddr, Heads, Arc<ClientConfig>) {
    let made = rcgen::generate_simple_self_signed(vec![PUBLIC.to_owned()]).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let provider = crate::pki::tls::provider();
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
    let heads = Heads::default();
    let seen = Arc::clone(&heads);
    let _ = spawn("origin", async move {
        let (stream, _) = origin.accept().await.unwrap();
        let Ok(mut tls) = TlsAcceptor::from(Arc::new(server)).accept(stream).await else {
            return;
        };
        let head = read_head(&mut tls).await;
        seen.lock().unwrap().push(head);
        tls.write_all(fine().as_bytes()).await.unwrap();
        tls.shutdown().await.unwrap();
    });
    (origin_address, heads, Arc::new(client))
}

/// That server behind a proxy that takes CONNECT.
async fn tls_behind_proxy() -> (SocketAddr, Heads, Arc<ClientConfig>) {
    let (origin_address, _, client) = tls_server().await;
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
    (address, heads, client)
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
        head.starts_with("connect public.invalid:443 http/1.1"),
        "{head}"
    );
    let credentials = "proxy-authorization: basic dxnlcjpwqhnz\r\n";
    assert!(head.contains(credentials), "{head}");
    let answer = client.send(get(&format!("http://{PUBLIC}/path"))).await;
    assert_eq!(answer.unwrap().into_body(), "fine");
    let head = requests.lock().unwrap().remove(0);
    assert!(
        head.starts_with("get http://public.invalid/path http/1.1"),
        "{head}"
    );
    assert!(head.contains(credentials), "{head}");
    let (direct, heads) = server(vec![fine()]).await;
    client
        .send(get(&format!("http://{direct}/path")))
        .await
        .unwrap();
    let head = heads.lock().unwrap().remove(0);
    assert!(head.starts_with("get /path http/1.1"), "{head}");
}

#[tokio::test]
async fn no_proxy_exempts_a_domain_from_the_proxy() {
    for (exceptions, is_proxied) in [
        ("", true),
        ("blic.invalid", true),
        ("a.invalid, PUBLIC.invalid", false),
        ("*.invalid", false),
    ] {
        let (proxy, _) = server(vec![fine()]).await;
        let (origin, _) = server(vec![fine()]).await;
        let url = format!("http://{PUBLIC}/");
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(Arc::unwrap_or_clone(super::connect::host_tls()))
            .no_proxy()
            .resolve(PUBLIC, origin);
        let builder = proxies(proxy, proxy, exceptions).add(builder, &url.parse().unwrap());
        let answer = builder.unwrap().build().unwrap().get(url).send().await;
        let expected = if is_proxied { proxy } else { origin };
        assert_eq!(
            answer.unwrap().remote_addr(),
            Some(expected),
            "{exceptions}"
        );
    }
}

#[tokio::test]
async fn an_invalid_proxy_is_named_without_its_value() {
    let wrong = Proxies::read(|_| Some("http://me:secret@proxy:port".to_owned()));
    let client = HttpClient::new().with_proxies(Arc::new(wrong));
    let error = client.send(get(&format!("https://{PUBLIC}/"))).await;
    let expected = "the proxy in HTTPS_PROXY must be http://HOST:PORT";
    assert_eq!(error.unwrap_err().cause.to_string(), expected);
}

#[tokio::test]
async fn a_proxy_s_refusal_asks_for_a_login_and_shows_no_password() {
    let refusal = "HTTP/1.1 407 Denied\r\ncontent-length: 0\r\n\r\n".to_owned();
    let (proxy, _) = server(vec![refusal]).await;
    let url = format!("http://user:p@ss/w#rd@{proxy}");
    let proxies = Proxies::read(|name| (name == "HTTPS_PROXY").then(|| url.clone()));
    let client = HttpClient::new().with_proxies(Arc::new(proxies));
    let uri = format!("https://{PUBLIC}/").parse().unwrap();
    let error = client.check_connection(&uri).await.unwrap_err();
    let expected = "the proxy responds with 407 Proxy Authentication Required";
    assert_eq!(error.cause.to_string(), expected);
}

#[tokio::test]
async fn a_name_does_not_lead_around_the_address_filter() {
    let filter: AddressFilter = Arc::new(|address| !address.ip().is_loopback());
    let client = HttpClient::new().restricted_to(filter);
    let (hidden, _) = server(vec![fine()]).await;
    let url = format!("http://localhost:{}/", hidden.port());
    let error = client.send(get(&url)).await.unwrap_err();
    assert!(error.to_string().contains("is not allowed"), "{error}");
}

#[tokio::test]
async fn credentials_do_not_follow_a_redirect_to_another_host() {
    let (second, second_heads) = server(vec![fine()]).await;
    let other = format!("http://localhost:{}/", second.port());
    let (first, first_heads) = server(vec![redirect("/next"), redirect(&other)]).await;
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

#[tokio::test]
async fn a_relative_redirect_is_resolved_against_the_url() {
    for (to, path) in [
        ("/login?next=http://app/", "/login?next=http://app/"),
        ("?page=1", "/a/b/c?page=1"),
        ("../ok", "/a/ok"),
    ] {
        let (address, heads) = server(vec![redirect(to), fine()]).await;
        let client = HttpClient::new().with_max_redirects(1);
        let answer = client.send(get(&format!("http://{address}/a/b/c?d"))).await;
        assert_eq!(answer.unwrap().into_body(), "fine");
        let head = heads.lock().unwrap().remove(1);
        assert!(head.starts_with(&format!("get {path} http/1.1")), "{head}");
    }
}

#[tokio::test]
async fn the_second_address_is_tried_if_the_first_drops_packets() {
    // A listener drops new connections' packets while its backlog is full.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let full = socket.listen(1).unwrap();
    let first = full.local_addr().unwrap();
    let mut backlog = Vec::new();
    while let Ok(stream) = timeout(Duration::from_millis(200), TcpStream::connect(first)).await {
        backlog.push(stream.unwrap());
    }
    let (second, _) = server(vec![fine(), fine()]).await;
    let addresses = [first, second];
    let url = format!("http://{PUBLIC}/");
    let client = HttpClient::new().client(&url.parse().unwrap(), &addresses);
    let answer = client.unwrap().get(url).send().await.unwrap();
    assert_eq!(answer.remote_addr(), Some(second));
    let stream = timeout(Duration::from_secs(10), tcp(&addresses[..], None)).await;
    assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), second);
}

#[tokio::test]
async fn a_server_name_changes_neither_the_host_header_nor_the_address() {
    let (origin, heads, tls) = tls_server().await;
    let send = async |name: &'static str, host: &str| {
        let client = HttpClient::new().with_tls(Arc::clone(&tls));
        let client = client.with_server_name(ServerName::try_from(name).unwrap());
        let url = format!("https://{host}:{}/", origin.port());
        client.send(get(&url)).await
    };
    let error = send("127.0.0.1", "localhost").await.unwrap_err();
    assert!(error.to_string().contains("must be a DNS name"), "{error}");
    assert_eq!(send(PUBLIC, "127.0.0.1").await.unwrap().into_body(), "fine");
    let head = heads.lock().unwrap().remove(0);
    assert!(head.contains(&format!("host: {origin}\r\n")), "{head}");
}

#[tokio::test]
async fn an_error_names_its_cause_and_no_secret_of_the_url() {
    // Nothing listens on the port, and nobody else can take it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = socket.local_addr().unwrap();
    let (direct, _, _) = tls_server().await;
    let (proxy, _, _) = tls_behind_proxy().await;
    let (garbage, _) = server(vec!["garbage\r\n\r\n".to_owned()]).await;
    let fail = async |scheme: &str, host: String| {
        let client = HttpClient::new().with_proxies(proxies(proxy, closed, ""));
        let url = format!("{scheme}://me:secret@{host}/secret?secret");
        let error = client.send(get(&url)).await.unwrap_err();
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
        error.cause
    };
    let cause = fail("http", closed.to_string()).await;
    assert!(
        matches!(&cause, Cause::Connect(error) if error.to_string().contains("refused")),
        "{cause:?}"
    );
    let cause = fail("http", PUBLIC.to_owned()).await.to_string();
    assert!(
        cause.starts_with(&format!("the proxy {closed} is unreachable: ")),
        "{cause}"
    );
    for host in [direct.to_string(), PUBLIC.to_owned()] {
        let cause = fail("https", host).await;
        assert!(
            matches!(&cause, Cause::Tls(error) if error.to_string().contains("UnknownIssuer")),
            "{cause:?}"
        );
    }
    let cause = fail("http", garbage.to_string()).await;
    assert!(matches!(cause, Cause::Http(_)), "{cause:?}");
    assert!(matches!(fail("ftp", closed.to_string()).await, Cause::Url));
}

#[tokio::test]
async fn a_connection_check_sends_nothing() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("http://{}/hook", listener.local_addr().unwrap());
    let client = HttpClient::new();
    client
        .check_connection(&uri.parse().unwrap())
        .await
        .unwrap();
    let (mut stream, _) = listener.accept().await.unwrap();
    assert_eq!(stream.read(&mut [0; 1]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_post_without_a_body_has_a_length() {
    let (address, heads) = server(vec![fine()]).await;
    let request = Request::post(format!("http://{address}/")).body(Bytes::new());
    HttpClient::new().send(request.unwrap()).await.unwrap();
    assert!(heads.lock().unwrap()[0].contains("content-length: 0\r\n"));
}
