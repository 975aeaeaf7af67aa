use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use swarmer_cluster::audit::Recorder;
use swarmer_cluster::store::Store;
use swarmer_runtime::pki::tls::{client_builder, provider};
use swarmer_runtime::task::{self, Shutdown};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Admit, EngineProxy};

const NAME: &str = "node-1";

/// A proxy with its own certificate, and a client that trusts it.
struct Node {
    proxy: EngineProxy,
    client: Arc<ClientConfig>,
    socket: PathBuf,
    _directory: tempfile::TempDir,
}

fn node(admit: impl Fn() -> Result<Duration, String> + Send + Sync + 'static) -> Node {
    let key = KeyPair::generate().unwrap();
    let own = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
    let own: CertificateDer<'static> = own.self_signed(&key).unwrap().der().clone();
    let mut roots = RootCertStore::empty();
    roots.add(own.clone()).unwrap();
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let tls = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let tls = tls.unwrap().with_no_client_auth();
    let tls = Arc::new(tls.with_single_cert(vec![own], key.into()).unwrap());
    let client = client_builder().with_root_certificates(roots);
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let admit: Admit = Arc::new(move |_| {
        let time = admit()?;
        let ended = async move {
            tokio::time::sleep(time).await;
            "it was revoked".to_owned()
        };
        Ok(Box::pin(ended))
    });
    let audit = Recorder::new(NAME.to_owned(), Store::new(true));
    Node {
        proxy: EngineProxy::new(
            tls,
            admit,
            socket.clone(),
            Arc::default(),
            audit,
            Arc::new(|_, _| None),
        ),
        client: Arc::new(client.with_no_client_auth()),
        socket,
        _directory: directory,
    }
}

impl Node {
    async fn dial(&self, shutdown: &Shutdown) -> TlsStream<TcpStream> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        task::spawn("proxy", self.proxy.clone().run(listener, shutdown.clone()));
        let stream = TcpStream::connect(at).await.unwrap();
        let connector = TlsConnector::from(Arc::clone(&self.client));
        let name = ServerName::try_from(NAME).unwrap();
        connector.connect(name, stream).await.unwrap()
    }

    /// The response to the `docker` command's first request.
    async fn ping(&self) -> String {
        let mut stream = self.dial(&Shutdown::new()).await;
        let ask = b"GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        stream.write_all(ask).await.unwrap();
        let mut said = String::new();
        stream.read_to_string(&mut said).await.unwrap();
        said
    }
}

fn for_an_hour() -> Result<Duration, String> {
    Ok(Duration::from_secs(3600))
}

#[tokio::test]
async fn bytes_are_copied_both_ways_until_both_sides_have_closed() {
    let node = node(for_an_hour);
    let engine = UnixListener::bind(&node.socket).unwrap();
    // As with `docker exec -i`: the engine writes first, reads all of standard input, and answers
    // after its end.
    task::spawn("engine", async move {
        let (mut stream, _) = engine.accept().await.unwrap();
        stream.write_all(b"hello ").await.unwrap();
        let mut heard = Vec::new();
        stream.read_to_end(&mut heard).await.unwrap();
        stream.write_all(&heard.to_ascii_uppercase()).await.unwrap();
    });
    let mut client = node.dial(&Shutdown::new()).await;
    client.write_all(b"\0what is typed").await.unwrap();
    client.shutdown().await.unwrap();
    let mut said = String::new();
    client.read_to_string(&mut said).await.unwrap();
    assert_eq!(said, "hello \0WHAT IS TYPED");
}

#[tokio::test]
async fn output_arrives_although_the_engine_has_stopped_reading() {
    let node = node(for_an_hour);
    let engine = UnixListener::bind(&node.socket).unwrap();
    let mut client = node.dial(&Shutdown::new()).await;
    let (stream, _) = engine.accept().await.unwrap();
    let mut stream = stream.into_std().unwrap();
    stream.shutdown(std::net::Shutdown::Read).unwrap();
    // This is more than the sockets can buffer, so the proxy has tried to pass some of it on.
    client.write_all(&vec![b'y'; 16 << 20]).await.unwrap();
    std::io::Write::write_all(&mut stream, b"last words").unwrap();
    drop(stream);
    let mut output = String::new();
    client.read_to_string(&mut output).await.unwrap();
    assert_eq!(output, "last words");
}

#[tokio::test]
async fn a_refused_client_gets_the_reason_as_an_api_error() {
    let node = node(|| Err("this port is for operators".to_owned()));
    let engine = UnixListener::bind(&node.socket).unwrap();
    let said = node.ping().await;
    assert!(said.starts_with("HTTP/1.1 403"), "{said}");
    assert!(
        said.ends_with("{\"message\":\"this port is for operators\"}"),
        "{said}"
    );
    let heard = tokio::time::timeout(Duration::from_millis(50), engine.accept()).await;
    assert!(heard.is_err(), "no connection reaches the engine");
}

#[tokio::test]
async fn the_error_for_a_stopped_engine_names_its_socket() {
    let said = node(for_an_hour).ping().await;
    assert!(said.starts_with("HTTP/1.1 503"), "{said}");
    assert!(said.contains("docker.sock: No such file"), "{said}");
}

#[tokio::test]
async fn t9_a_connection_ends_with_its_certificate_or_the_agent() {
    let soon = node(|| Ok(Duration::from_millis(100)));
    let long = node(for_an_hour);
    for (node, stop) in [(soon, false), (long, true)] {
        let _engine = UnixListener::bind(&node.socket).unwrap();
        let shutdown = Shutdown::new();
        let mut client = node.dial(&shutdown).await;
        if stop {
            shutdown.begin();
        }
        let mut said = Vec::new();
        let ended = client.read_to_end(&mut said);
        let ended = tokio::time::timeout(Duration::from_secs(5), ended).await;
        assert!(ended.is_ok(), "it is still open (stop: {stop})");
    }
}
