//! Starts a cluster of each product: all processes at once, each on its own address.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};
use harness::lab::Lab;
use harness::place::Place;
use harness::process::Process;
use serde_json::json;
use swarmer_launcher::{Ports, Role, Settings};
use tempfile::TempDir;

use crate::cluster::{
    Cluster, DNS, ETCD, HTTP, HTTPS, Node, Product, Programs, REGISTRY, RPC, network,
};

const ETCD_PEER: u16 = 12380;
const SERF: u16 = 18301;

#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) servers: usize,
    pub(crate) workers: usize,
}

impl Shape {
    pub(crate) fn servers_only() -> Self {
        Self::with_workers(0)
    }

    pub(crate) fn with_workers(workers: usize) -> Self {
        Self {
            servers: 3,
            workers,
        }
    }
}

/// A node that is not started yet.
struct Plan {
    name: String,
    address: Ipv4Addr,
    arguments: Vec<String>,
}

/// Starts a cluster; does not wait for it.
pub(crate) fn start(product: Product, programs: &Programs, shape: Shape) -> Result<Cluster> {
    let [a, b, c] = network();
    let (addresses, places) = (1..=shape.servers + shape.workers)
        .map(|host| (Ipv4Addr::new(a, b, c, host as u8), Place::Loopback))
        .unzip();
    start_at(product, programs, shape, addresses, places)
}

/// Starts a server on a new machine of `lab` for each of the names.
pub(crate) fn start_in(
    lab: &Lab,
    machines: [&str; 3],
    product: Product,
    programs: &Programs,
) -> Result<Cluster> {
    let machines = machines.iter().map(|name| lab.machine(name));
    let (addresses, places) = machines
        .map(|machine| machine.map(|machine| (machine.address(), Place::Machine(machine))))
        .collect::<Result<_>>()?;
    start_at(product, programs, Shape::servers_only(), addresses, places)
}

fn start_at(
    product: Product,
    programs: &Programs,
    shape: Shape,
    addresses: Vec<Ipv4Addr>,
    places: Vec<Place>,
) -> Result<Cluster> {
    let dir = tempfile::Builder::new()
        .prefix("swarmer-bench-")
        .tempdir()?;
    let program = programs.get(&product);
    let program = program.with_context(|| format!("{} is not installed", product.name()))?;
    let plain = |address: &Ipv4Addr| {
        let arguments = match product {
            Product::Limit => format!("--serve-constant {address}"),
            _ => crate::dns_load::configure(product, dir.path(), *address)?,
        };
        Ok(Plan {
            name: address.to_string(),
            address: *address,
            arguments: arguments.split(' ').map(str::to_owned).collect(),
        })
    };
    let plans = match product {
        Product::Swarmer | Product::Before => {
            let token = new_token(program)?;
            swarmer(
                &dir,
                shape,
                &addresses,
                &token,
                &worker_token(program, &token)?,
            )?
        }
        Product::Etcd => etcd(&dir, &addresses),
        Product::Consul => consul(&dir, shape, &addresses)?,
        Product::Dnsmasq | Product::Knot | Product::Limit => {
            addresses.iter().map(plain).collect::<Result<_>>()?
        }
        Product::Haproxy
        | Product::Nginx
        | Product::Traefik
        | Product::Compose
        | Product::Restic
        | Product::TwoNodes
        | Product::TwoNodesBefore
        | Product::TwoNginx => {
            anyhow::bail!("{} is a proxy, not a cluster", product.name())
        }
    };
    let domain = if product == Product::Consul {
        "consul"
    } else {
        "dev.bench"
    };
    let started = Instant::now();
    let nodes = plans.into_iter().zip(places).map(|(plan, place)| {
        let log = dir.path().join(format!("{}.log", plan.name));
        Ok(Node {
            process: spawn(&place, program, &plan, &log)?,
            place,
            name: plan.name,
            address: plan.address,
        })
    });
    let nodes = nodes.collect::<Result<_>>()?;
    Ok(Cluster {
        product,
        servers: shape.servers,
        nodes,
        started,
        domain,
        _dir: dir,
    })
}

fn spawn(place: &Place, program: &Path, plan: &Plan, log: &Path) -> Result<Process> {
    let mut command = place.command(program);
    command.args(&plan.arguments);
    Process::spawn(&plan.name, command, log)
}

fn output(program: &Path, arguments: &[&str], token: &str) -> Result<String> {
    let mut command = Command::new(program);
    let done = command.args(arguments).env("SWARMER_TOKEN", token).output();
    let done = done.with_context(|| format!("run {}", program.display()))?;
    anyhow::ensure!(
        done.status.success(),
        "{} {arguments:?}: {}",
        program.display(),
        String::from_utf8_lossy(&done.stderr)
    );
    Ok(String::from_utf8(done.stdout)?.trim().to_owned())
}

fn new_token(program: &Path) -> Result<String> {
    output(program, &["token", "new"], "")
}

fn worker_token(program: &Path, server: &str) -> Result<String> {
    output(program, &["token", "derive", "worker"], server)
}

fn swarmer(
    dir: &TempDir,
    shape: Shape,
    addresses: &[Ipv4Addr],
    server_token: &str,
    worker_token: &str,
) -> Result<Vec<Plan>> {
    let join: Vec<String> = addresses[..shape.servers]
        .iter()
        .map(|address| format!("{address}:{RPC}"))
        .collect();
    let mut plans = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        let name = format!("n{}", index + 1);
        let server = index < shape.servers;
        let (role, token) = if server {
            (Role::Server, server_token)
        } else {
            (Role::Worker, worker_token)
        };
        let settings = Settings {
            stack: "bench".to_owned(),
            dc: "dev".to_owned(),
            name: name.clone(),
            role,
            expect: shape.servers,
            address: (*address).into(),
            join: join.clone(),
            token: token.to_owned(),
            data_dir: dir.path().join(&name),
            ports: Ports {
                rpc: RPC,
                http: HTTP,
                https: HTTPS,
                dns: DNS,
                registry: REGISTRY,
            },
            recursors: "[]".to_owned(),
            docker: "{ enabled: false }".to_owned(),
            registry: None,
            more: String::new(),
            environment: BTreeMap::new(),
        };
        let file = dir.path().join(format!("{name}.yaml"));
        fs::write(&file, settings.to_string())?;
        let config = file.display().to_string();
        plans.push(Plan {
            name,
            address: *address,
            arguments: vec!["agent".into(), "--config".into(), config],
        });
    }
    Ok(plans)
}

fn etcd(dir: &TempDir, addresses: &[Ipv4Addr]) -> Vec<Plan> {
    let name = |index: usize| format!("e{}", index + 1);
    let all: Vec<String> = (addresses.iter().enumerate())
        .map(|(index, address)| format!("{}=http://{address}:{ETCD_PEER}", name(index)))
        .collect();
    let plan = |(index, address): (usize, &Ipv4Addr)| {
        let peer = format!("http://{address}:{ETCD_PEER}");
        let client = format!("http://{address}:{ETCD}");
        let data = dir.path().join(name(index)).display().to_string();
        let arguments = [
            ("--name", name(index)),
            ("--data-dir", data),
            ("--listen-peer-urls", peer.clone()),
            ("--initial-advertise-peer-urls", peer),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client),
            ("--initial-cluster", all.join(",")),
            ("--initial-cluster-token", "bench".to_owned()),
            ("--initial-cluster-state", "new".to_owned()),
        ];
        Plan {
            name: name(index),
            address: *address,
            arguments: (arguments.into_iter())
                .flat_map(|(flag, value)| [flag.to_owned(), value])
                .collect(),
        }
    };
    addresses.iter().enumerate().map(plan).collect()
}

/// Consul with the timing that its documentation recommends for production.
fn consul(dir: &TempDir, shape: Shape, addresses: &[Ipv4Addr]) -> Result<Vec<Plan>> {
    let join: Vec<String> = addresses[..shape.servers]
        .iter()
        .map(|address| format!("{address}:{SERF}"))
        .collect();
    let mut plans = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        let name = format!("c{}", index + 1);
        let server = index < shape.servers;
        let mut config = json!({
            "node_name": name, "server": server, "data_dir": dir.path().join(&name),
            "bind_addr": address, "client_addr": address, "retry_join": join,
            "retry_interval": "250ms", "disable_update_check": true, "log_level": "WARN",
            "performance": { "raft_multiplier": 1 },
            "limits": { "http_max_conns_per_client": 4096 },
            "ports": {
                "http": HTTP, "dns": DNS, "server": RPC, "serf_lan": SERF, "serf_wan": -1, "grpc": -1,
            },
        });
        if server {
            config["bootstrap_expect"] = json!(shape.servers);
        }
        let file = dir.path().join(format!("{name}.json"));
        fs::write(&file, config.to_string())?;
        plans.push(Plan {
            name,
            address: *address,
            arguments: vec![
                "agent".into(),
                "-config-file".into(),
                file.display().to_string(),
            ],
        });
    }
    Ok(plans)
}
