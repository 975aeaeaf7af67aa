//! How much more CPU time an operation costs a server when its input is ten times as large.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness::cluster::derive_token;
use harness::http::Connection;
use harness::{Cluster, Node, Role, process, wait};
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::Bench;
use crate::applications::cpu_time::own_time;
use crate::cluster::Product;
use crate::figures::{Better, median};
use crate::sizes::{self, TOGETHER};

const SECTION: &str = "Growth of a server's CPU time for ten times the input";
const MOST_ROUNDS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The work that follows the last write of an input has ended after this time.
const SETTLING: Duration = Duration::from_secs(1);
/// The median of this many requests leaves out the server's periodic work.
const REQUESTS: usize = 21;
const EMPTY_CONFIG: &str =
    "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";

enum Operation {
    Get(&'static str),
    /// The arguments of `swarmer`, separated by spaces.
    Command(&'static str),
}

struct Input {
    name: &'static str,
    usual_size: usize,
    create: fn(&Server, usize) -> Result<()>,
    /// Each operation has a name, and the growth that it should not exceed.
    operations: &'static [(&'static str, Operation, f64)],
}

#[rustfmt::skip]
const INPUTS: [Input; 5] = [
    Input { name: "tags", usual_size: 150, create: push_images, operations: &[
        ("list the images", Operation::Get("/v1/swarmer/images/"), 15.0),
        ("prune the registry", Operation::Command("registry prune shop/web --keep 10 --yes"), 15.0),
    ] },
    Input { name: "keys", usual_size: 5000, create: write_key_file, operations: &[
        ("import", Operation::Command("kv import keys.json"), 15.0),
    ] },
    Input { name: "keys", usual_size: 10_000, create: put_keys, operations: &[
        ("list their directory", Operation::Get("/v1/kv/?keys&separator=/"), 2.0),
    ] },
    Input { name: "instances", usual_size: 1900, create: register_instances, operations: &[
        ("read the status", Operation::Get("/v1/swarmer/status"), 3.0),
    ] },
    // The creation of each token is also an event, and an entry of the audit log.
    Input { name: "tokens", usual_size: 100, create: create_tokens, operations: &[
        ("list them", Operation::Get("/v1/swarmer/tokens?all"), 15.0),
        ("read the audit log", Operation::Get("/v1/swarmer/audit"), 15.0),
        ("read the events", Operation::Get("/v1/swarmer/events"), 15.0),
    ] },
];

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for product in bench.installed(&[Product::Swarmer, Product::Before]) {
        let program = std::path::absolute(&bench.programs[&product])?;
        for input in &INPUTS {
            for _ in 0..bench.rounds.min(MOST_ROUNDS) {
                let usual = input.costs(&program, input.usual_size)?;
                let large = input.costs(&program, input.usual_size * 10)?;
                let costs = usual.into_iter().zip(large);
                for ((operation, _, target), (usual, large)) in input.operations.iter().zip(costs) {
                    let name = format!("{} {}: {operation}", input.usual_size, input.name);
                    let figures = &mut bench.figures;
                    let cost = figures.line(SECTION, &name, "ms", Better::Less, None);
                    cost.add(product, usual * 1000.0);
                    let name = format!("{name}, growth");
                    let growth = figures.line(SECTION, &name, "times", Better::Less, Some(*target));
                    growth.add(product, large / usual);
                }
            }
        }
    }
    Ok(())
}

impl Input {
    /// Returns the CPU time of each operation in seconds, on a new server with an input of this size.
    fn costs(&self, program: &Path, size: usize) -> Result<Vec<f64>> {
        let server = Server::start(program)?;
        (self.create)(&server, size).with_context(|| format!("create {size} {}", self.name))?;
        wait::briefly(SETTLING);
        let operations = self.operations.iter();
        operations
            .map(|(_, operation, _)| server.cost(operation))
            .collect()
    }
}

/// A cluster of one server on loopback, with a registry and without Docker.
struct Server {
    program: PathBuf,
    cluster: Cluster,
}

impl Server {
    fn start(program: &Path) -> Result<Self> {
        let cluster = Cluster::of(1).registry().prepare()?;
        cluster.run_with(Some(program));
        cluster.start_all()?;
        cluster.wait_serving()?;
        let program = program.to_owned();
        Ok(Self { program, cluster })
    }

    fn node(&self) -> &Node {
        self.cluster.node("s1")
    }

    fn socket(&self) -> PathBuf {
        self.node().settings().data_dir.join("swarmer.sock")
    }

    fn connect(&self) -> Result<Connection<UnixStream>> {
        Connection::open_socket(&self.socket(), TIMEOUT)
    }

    fn put_all(&self, path: &str, bodies: impl Iterator<Item = Value>) -> Result<()> {
        let mut api = self.connect()?;
        for body in bodies {
            api.call("PUT", path, body.to_string().as_bytes())?.ok()?;
        }
        Ok(())
    }

    fn cost(&self, operation: &Operation) -> Result<f64> {
        match operation {
            Operation::Get(path) => {
                let mut api = self.connect()?;
                let mut get = || api.call("GET", path, b"")?.ok().map(drop);
                let costs = (0..REQUESTS).map(|_| self.cpu_seconds(&mut get));
                Ok(median(&costs.collect::<Result<Vec<_>>>()?))
            }
            Operation::Command(arguments) => {
                let mut command = self.node().command(&self.program);
                command.arg("--socket").arg(self.socket());
                command.args(arguments.split(' '));
                command.current_dir(self.cluster.folder());
                self.cpu_seconds(|| process::run(&mut command).map(drop))
            }
        }
    }

    fn cpu_seconds(&self, work: impl FnOnce() -> Result<()>) -> Result<f64> {
        let pid = self.node().pid()?.try_into()?;
        let before = own_time(pid)?;
        work()?;
        Ok((own_time(pid)? - before).as_secs_f64())
    }

    fn connect_to_registry(&self) -> Result<Connection<StreamOwned<ClientConnection, TcpStream>>> {
        let node = self.node();
        let ca: Value = node.http_get("/v1/swarmer/ca")?.json()?;
        let ca = ca["Certificate"].as_str().context("no CA")?;
        let config = harness::tls::trusting(ca.as_bytes())?;
        let tls = ClientConnection::new(config, node.address().into())?;
        let address = SocketAddr::new(node.address(), node.settings().ports.registry);
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let host = address.to_string();
        Ok(Connection::over(StreamOwned::new(tls, stream), &host))
    }
}

/// Each tag has a manifest of its own, and all share one blob.
fn push_images(server: &Server, count: usize) -> Result<()> {
    let mut registry = server.connect_to_registry()?;
    let token = derive_token(server.cluster.token(), Role::Worker)?;
    let login = BASE64_STANDARD.encode(format!("x:{token}"));
    let login = format!("Basic {login}");
    let headers = [("Host", "registry"), ("Authorization", &login)];
    let mut send = |method: &str, path: String, body: Value| {
        let path = format!("/v2/shop/web/{path}");
        let response = registry.call_with(method, &path, &headers, body.to_string().as_bytes())?;
        ensure!(response.status == 201, "{path}: {}", response.text());
        Ok(())
    };
    let upload = format!("blobs/uploads/?digest={EMPTY_CONFIG}");
    send("POST", upload, json!({}))?;
    (0..count).try_for_each(|number| {
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": { "digest": EMPTY_CONFIG, "size": 2 },
            "annotations": { "build": number.to_string() },
        });
        send("PUT", format!("manifests/build-{number}"), manifest)
    })
}

fn key(number: usize) -> String {
    format!("app/{}/key-{number}", number / 100)
}

fn write_key_file(server: &Server, count: usize) -> Result<()> {
    let value = BASE64_STANDARD.encode([b'v'; 200]);
    let entry = |number| json!({ "key": key(number), "flags": 0, "value": value });
    let entries: Value = (0..count).map(entry).collect();
    let path = server.cluster.folder().join("keys.json");
    Ok(fs::write(path, entries.to_string())?)
}

fn put_keys(server: &Server, count: usize) -> Result<()> {
    let set = |number| json!({ "KV": { "Verb": "set", "Key": key(number), "Value": "dnZ2" } });
    let transaction = |first: usize| (first..count.min(first + TOGETHER)).map(set).collect();
    server.put_all("/v1/txn", (0..count).step_by(TOGETHER).map(transaction))
}

/// The instances are on 100 nodes, and each has a check that passes.
fn register_instances(server: &Server, count: usize) -> Result<()> {
    let instance = |number: usize| {
        let id = format!("i{number}");
        let node = number % 100;
        json!({
            "Node": format!("host{node}"), "Address": sizes::address(node),
            "Service": { "ID": id, "Service": format!("s{}", number / 10), "Port": 80 },
            "Check": { "CheckID": id, "Name": "up", "ServiceID": id, "Status": "passing" },
        })
    };
    server.put_all("/v1/catalog/register", (0..count).map(instance))
}

fn create_tokens(server: &Server, count: usize) -> Result<()> {
    let token = |number| json!({ "Role": "deployer", "Stack": format!("app{number}") });
    server.put_all("/v1/swarmer/tokens/create", (0..count).map(token))
}
