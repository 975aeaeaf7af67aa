//! The image registry, through its HTTPS port.

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness::cluster::SERVES_WITHIN;
use harness::http::{Connection, Response};
use harness::phases::Phases;
use harness::{Cluster, Node, process};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::{Value, json};

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// A client of the repository `app`.
struct Client {
    tls: Arc<ClientConfig>,
    authorization: String,
}

impl Client {
    fn of(cluster: &Cluster) -> Result<Self> {
        let ca: Value = cluster.node("s1").http_get("/v1/swarmer/ca")?.json()?;
        let pem = ca["Certificate"].as_str().context("no CA certificate")?;
        let login = BASE64_STANDARD.encode(format!("x:{}", cluster.token()));
        Ok(Self {
            tls: harness::tls::trusting(pem.as_bytes())?,
            authorization: format!("Basic {login}"),
        })
    }

    fn call(&self, node: &Node, method: &str, path: &str, body: &[u8]) -> Result<Response> {
        let address = SocketAddr::new(node.address(), node.settings().ports.registry);
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(SERVES_WITHIN))?;
        let tls = ClientConnection::new(self.tls.clone(), node.address().into())?;
        let host = address.to_string();
        let content_type = if path.contains("/manifests/") {
            MANIFEST_TYPE
        } else {
            "application/octet-stream"
        };
        let headers = [
            ("Host", host.as_str()),
            ("Authorization", &self.authorization),
            ("Content-Type", content_type),
        ];
        let mut connection = Connection::over(StreamOwned::new(tls, stream), &host);
        let response = connection.call_with(method, path, &headers, body)?;
        let status = response.status;
        let text = response.text();
        ensure!(status < 300, "{method} {path}: {status} {text}");
        Ok(response)
    }

    /// Uploads a blob, and returns its descriptor.
    fn push_blob(&self, node: &Node, content: &[u8]) -> Result<Value> {
        let digest = digest_of(content)?;
        let path = format!("/v2/app/blobs/uploads/?digest={digest}");
        self.call(node, "POST", &path, content)?;
        Ok(
            json!({"mediaType": "application/octet-stream", "digest": digest, "size": content.len()}),
        )
    }

    /// Pushes an image whose only layer contains the tag.
    fn push(&self, node: &Node, tag: &str) -> Result<()> {
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": self.push_blob(node, b"{}")?,
            "layers": [self.push_blob(node, tag.as_bytes())?],
        });
        let path = format!("/v2/app/manifests/{tag}");
        self.call(node, "PUT", &path, manifest.to_string().as_bytes())
            .map(drop)
    }

    /// Pulls an image of [`Self::push`], and checks its layer.
    fn pull(&self, node: &Node, tag: &str) -> Result<()> {
        let path = format!("/v2/app/manifests/{tag}");
        let manifest: Value = self.call(node, "GET", &path, b"")?.json()?;
        let digest = manifest["layers"][0]["digest"].as_str();
        let path = format!("/v2/app/blobs/{}", digest.context("no layer")?);
        let layer = self.call(node, "GET", &path, b"")?.text();
        ensure!(layer == tag, "the layer of app:{tag} is {layer:?}");
        Ok(())
    }
}

fn digest_of(content: &[u8]) -> Result<String> {
    let output = process::with_input(&mut Command::new("sha256sum"), content)?;
    let text = String::from_utf8(output.stdout)?;
    let (hash, _) = text.split_once(' ').context("sha256sum printed no hash")?;
    Ok(format!("sha256:{hash}"))
}

#[test]
fn images_are_pushed_and_pulled_before_and_after_the_leader_dies() -> Result<()> {
    let phases = Phases::of("an image is pushed to the leader, and pulled from every node");
    let cluster = Cluster::of(3).workers(1).registry().start()?;
    let client = Client::of(&cluster)?;
    let pull_everywhere = |tag: &str| {
        let mut running = cluster.nodes().iter().filter(|node| node.is_running());
        running.try_for_each(|node| {
            let fact = format!("{} serves app:{tag}", node.name());
            cluster.wait(&fact, SERVES_WITHIN, || client.pull(node, tag))
        })
    };
    let leader = cluster.leader()?;
    cluster.wait("the registry accepts an image", SERVES_WITHIN, || {
        client.push(leader, "before")
    })?;
    pull_everywhere("before")?;

    phases.phase("the leader is killed; the image stays, and a worker accepts another");
    leader.kill()?;
    pull_everywhere("before")?;
    cluster.wait("the registry accepts an image", SERVES_WITHIN, || {
        client.push(cluster.node("w1"), "after")
    })?;
    pull_everywhere("after")
}

#[test]
fn a_restarted_server_is_healthy_only_when_dns_names_its_registry() -> Result<()> {
    let cluster = Cluster::of(1).registry().start()?;
    let server = cluster.node("s1");
    for _ in 0..5 {
        let mut wait = server.swarmer(&["status", "--wait-healthy", "--timeout", "30s"])?;
        process::run(wait.arg("--http").arg(server.http_address().to_string()))?;
        let found = server.resolve("registry.service.dev.test")?;
        ensure!(found == [server.address()], "DNS answers {found:?}");
        server.terminate()?;
        server.start()?;
    }
    Ok(())
}
