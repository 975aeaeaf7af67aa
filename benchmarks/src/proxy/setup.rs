//! Starts one proxy with a backend, in a network namespace of their own.
//!
//! All proxies use the same certificate and one thread or process per core. They keep backend connections
//! alive, set the same forwarding headers, and write an access log to a file.

use std::fs;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::Holder;
use harness::process::{self, Process};
use harness::wait::until;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{HOST, backend};
use crate::cluster::Product;

const START: Duration = Duration::from_secs(60);
const CLUSTER: &str = "00000000-0000-0000-0000-0000000000c1";
/// The ID and the address of the node that clients connect to, and of the other node.
const NODES: [(&str, &str); 2] = [
    ("00000000-0000-0000-0000-000000000001", "127.0.0.1"),
    ("00000000-0000-0000-0000-000000000002", "127.0.0.2"),
];
/// Creates a CA, the site's certificate, and the certificates with which two nodes' proxies authenticate.
const CERTIFICATES: &str = r#"
new() {
    name=$1 names=$2
    shift 2
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$name" \
        -addext "subjectAltName=$names" -keyout "$name.key" -out "$name.crt" "$@"
}
leaf() {
    new "$1" "$2" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE
}
host=$1 cluster=$2
shift 2
new ca "URI:swarmer://$cluster/ca"
leaf site "DNS:$host"
cat site.crt site.key >site.pem
for node; do leaf "$node" "DNS:$node.entry.swarmer,URI:swarmer://$cluster/entry/$node"; done
"#;
const NGINX: &str = include_str!("nginx.conf");
const CONFIGURATIONS: [(&str, &str); 4] = [
    ("haproxy.cfg", include_str!("haproxy.cfg")),
    ("nginx.conf", NGINX),
    ("nginx-second.conf", include_str!("nginx-second.conf")),
    ("traefik.yaml", include_str!("traefik.yaml")),
];

/// The temporary directory with the certificates, the configuration files and the logs.
pub(super) struct Files(TempDir);

impl Files {
    pub(super) fn create() -> Result<Self> {
        let files = Self(TempDir::with_prefix("swarmer-bench-")?);
        let mut script = Command::new("sh");
        script.args(["-ec", CERTIFICATES, "sh", HOST, CLUSTER]);
        script.args(NODES.map(|(id, _)| id));
        process::run(script.current_dir(files.0.path()))?;
        fs::write(files.path("post"), [b'x'; 1000])?;
        for (name, text) in CONFIGURATIONS {
            fs::write(files.path(name), text)?;
        }
        let first = NGINX.replace(backend::ADDRESS, "127.0.0.2:8303");
        let first = first.replace("http://app", "https://app");
        fs::write(
            files.path("nginx-first.conf"),
            first.replace("nginx.pid", "nginx-first.pid"),
        )?;
        Ok(files)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.path(name)).with_context(|| format!("read {name}"))
    }

    fn log(&self, product: Product, part: &str) -> PathBuf {
        self.path(&format!("{}-{part}.log", product.name()))
    }
}

pub(super) struct Setup<'f> {
    pub(super) product: Product,
    pub(super) namespace: Holder,
    pub(super) files: &'f Files,
    /// One process, or two in a row.
    proxies: Vec<Process>,
    /// The connections over which Swarmer's proxies were configured.
    agents: Vec<UnixStream>,
    _backend: Process,
}

impl<'f> Setup<'f> {
    /// Returns when a request through the proxy succeeds.
    pub(super) fn start(product: Product, program: &Path, files: &'f Files) -> Result<Self> {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let current = maximum;
        setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
        let namespace = Holder::start(product.name(), "set -e; ip link set lo up")
            .context("cannot create a network namespace: the proxy benchmarks need root")?;
        let mut backend = namespace.command(std::env::current_exe()?);
        backend.arg("--serve-backend");
        let mut setup = Self {
            _backend: Process::spawn("backend", backend, &files.log(product, "backend"))?,
            product,
            namespace,
            files,
            proxies: Vec::new(),
            agents: Vec::new(),
        };
        let program = &std::path::absolute(program)?;
        match product {
            Product::Haproxy => setup.spawn(program, "-db -f haproxy.cfg")?,
            Product::Nginx => setup.spawn(program, "-p . -e stderr -c nginx.conf")?,
            Product::Traefik => setup.spawn(program, "--configFile=traefik.yaml")?,
            Product::TwoNginx => {
                setup.spawn(program, "-p . -e stderr -c nginx-first.conf")?;
                setup.spawn(program, "-p . -e stderr -c nginx-second.conf")?;
            }
            Product::TwoNodes | Product::TwoNodesBefore => {
                setup.start_swarmer(program, &cluster_messages(files, 0)?, true, false)?;
                setup.start_swarmer(program, &cluster_messages(files, 1)?, false, true)?;
            }
            _ => setup.start_swarmer(program, &[], true, true)?,
        }
        let responds = until(&format!("{} responds", product.name()), START, || {
            let mut curl = setup.namespace.command("curl");
            curl.args(["-sSf", "--max-time", "5", "--noproxy", "*", "--cacert"]);
            curl.arg(files.path("ca.crt"));
            curl.args(["--resolve", &format!("{HOST}:443:127.0.0.1")]);
            process::run(curl.arg(format!("https://{HOST}/")))
        });
        responds.with_context(|| setup.proxies[0].log_end(10))?;
        Ok(setup)
    }

    fn spawn(&mut self, program: &Path, arguments: &str) -> Result<()> {
        // If the benchmark is interrupted, SIGTERM lets nginx stop its worker processes.
        let mut command = self.namespace.command("setpriv");
        command.args(["--pdeathsig", "TERM", "--", "env", "--chdir"]);
        command.arg(self.files.0.path()).arg(program);
        command.args(arguments.split(' '));
        let log = (self.files).log(self.product, &self.proxies.len().to_string());
        let process = Process::spawn(self.product.name(), command, &log)?;
        self.proxies.push(process);
        Ok(())
    }

    /// Starts Swarmer's proxy, and configures it as the agent does.
    fn start_swarmer(
        &mut self,
        program: &Path,
        cluster: &[Value],
        web: bool,
        has_task: bool,
    ) -> Result<()> {
        let socket = format!("{}-{}.sock", self.product.name(), self.proxies.len());
        self.spawn(program, &format!("proxy serve --socket {socket}"))?;
        let mut agent = until("the proxy listens for the agent", START, || {
            Ok(UnixStream::connect(self.files.path(&socket))?)
        })?;
        let chain = self.files.read("site.crt")?;
        let key = self.files.read("site.key")?;
        let instances = if has_task {
            json!({"app": [backend::ADDRESS]})
        } else {
            json!({})
        };
        let messages = [
            json!({"certificate": [HOST, {"chain": chain, "key": key}]}),
            json!({"instances": instances}),
            json!({"sites": [{"id": "app", "name": "app", "places": [{"host": HOST, "path": ""}]}]}),
            json!({"serve": {"web": web, "trusted": []}}),
        ];
        for message in cluster.iter().chain(&messages) {
            writeln!(agent, "{message}")?;
        }
        self.agents.push(agent);
        Ok(())
    }

    /// Returns the user and system time of the proxy's processes, including nginx's workers.
    pub(super) fn cpu_time(&self) -> Result<Duration> {
        let mut sum = Duration::ZERO;
        for proxy in &self.proxies {
            sum += proxy.processor_time()?;
            let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", proxy.pid()))?;
            for child in children.split_whitespace() {
                let child = nix::unistd::Pid::from_raw(child.parse()?);
                sum += nix::time::clock_getcpuclockid(child)?.now()?.into();
            }
        }
        Ok(sum)
    }

    pub(super) fn resident_memory(&self) -> Result<u64> {
        self.proxies.iter().map(Process::resident_memory).sum()
    }

    /// Fails if the proxy has not logged its requests, which would make the comparison unfair.
    pub(super) fn check_access_log(&self) -> Result<()> {
        let log = fs::read_to_string(self.files.log(self.product, "0"))?;
        let name = self.product.name();
        ensure!(
            log.contains(backend::SMALL_PATH),
            "{name} wrote no access log"
        );
        Ok(())
    }
}

/// Returns the messages that make a proxy one of [`NODES`].
fn cluster_messages(files: &Files, index: usize) -> Result<[Value; 2]> {
    let (id, address) = NODES[index];
    let (peer, peer_address) = NODES[1 - index];
    let credentials = json!({
        "ca": files.read("ca.crt")?,
        "certificate": files.read(&format!("{id}.crt"))?,
        "key": files.read(&format!("{id}.key"))?,
    });
    Ok([
        json!({"node": {"id": id, "address": address, "credentials": credentials}}),
        json!({"peers": {peer: {"name": peer_address, "address": peer_address, "web": index == 1}}}),
    ])
}
