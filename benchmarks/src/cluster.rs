//! A cluster of one of the products that are measured.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use harness::place::Place;
use harness::process::Process;
use harness::wait::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::dns::Resolver;
use crate::http;

/// The same for all products: every node has its own address.
pub(crate) const RPC: u16 = 18300;
pub(crate) const HTTP: u16 = 18500;
pub(crate) const HTTPS: u16 = 18501;
pub(crate) const DNS: u16 = 18600;
pub(crate) const REGISTRY: u16 = 15000;
pub(crate) const ETCD: u16 = 12379;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Product {
    Swarmer,
    /// Another build of Swarmer.
    Before,
    Etcd,
    Consul,
    Dnsmasq,
    Knot,
    /// See [`crate::constant`].
    Limit,
    Haproxy,
    Nginx,
    Traefik,
    /// buildx and Docker Compose on one machine.
    Compose,
    /// One restic command for all volumes.
    Restic,
    /// Swarmer's proxy, with the backend behind a second node's proxy. The figure is the sum of both.
    TwoNodes,
    /// The same with the other build.
    TwoNodesBefore,
    /// Two nginx in a row, with TLS between them. The figure is the sum of both.
    TwoNginx,
}

impl Product {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Swarmer => "swarmer",
            Self::Etcd => "etcd",
            Self::Consul => "consul",
            Self::Before => "before",
            Self::Dnsmasq => "dnsmasq",
            Self::Knot => "knotd",
            Self::Limit => "limit",
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
            Self::Traefik => "traefik",
            Self::Compose => "compose",
            Self::Restic => "restic",
            Self::TwoNodes => "two-nodes",
            Self::TwoNodesBefore => "two-nodes-before",
            Self::TwoNginx => "two-nginx",
        }
    }
}

/// The programs that are installed.
pub(crate) type Programs = BTreeMap<Product, PathBuf>;

pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) place: Place,
    pub(crate) process: Process,
}

impl Node {
    pub(crate) fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::from((self.address, port))
    }
}

/// Servers first, then workers.
pub(crate) struct Cluster {
    pub(crate) product: Product,
    pub(crate) servers: usize,
    pub(crate) nodes: Vec<Node>,
    /// Just before the first process was started.
    pub(crate) started: Instant,
    /// The DNS domain.
    pub(crate) domain: &'static str,
    /// Deleted with the cluster.
    pub(crate) _dir: TempDir,
}

/// A new network for each cluster. Benchmarks that run at the same time use different ones.
pub(crate) fn network() -> [u8; 3] {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let own = 100 + (std::process::id() % 100) as u8;
    [127, own, NEXT.fetch_add(1, Ordering::Relaxed)]
}

impl Cluster {
    pub(crate) fn servers(&self) -> &[Node] {
        &self.nodes[..self.servers]
    }

    /// The servers' client addresses.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let port = if self.product == Product::Etcd {
            ETCD
        } else {
            HTTP
        };
        self.servers().iter().map(|node| node.at(port)).collect()
    }

    /// Of its servers so far.
    pub(crate) fn processor_time(&self) -> Result<Duration> {
        let times = self
            .servers()
            .iter()
            .map(|node| node.process.processor_time());
        times.sum()
    }

    /// The position of the leader among the nodes.
    pub(crate) fn leader(&self) -> Result<usize> {
        until("there is a leader", Duration::from_secs(30), || {
            let node = self.nodes.last().context("no nodes")?;
            let text = http::ask(node.at(HTTP), "GET", "/v1/status/leader", "")?;
            let text: String = serde_json::from_str(&text)?;
            let address: SocketAddr = text.parse()?;
            let found = self
                .nodes
                .iter()
                .position(|node| node.address == address.ip());
            found.context("the leader is not a node of this cluster")
        })
    }

    /// Registers the service `web` on the node `index`, and waits until every node's DNS has it.
    pub(crate) fn register(&self, index: usize) -> Result<()> {
        let node = &self.nodes[index];
        let body = r#"{"Name":"web","Port":80}"#;
        until("the service is registered", Duration::from_secs(30), || {
            http::ask(node.at(HTTP), "PUT", "/v1/agent/service/register", body)
        })?;
        for other in &self.nodes {
            let mut dns = Resolver::new(other.at(DNS), Duration::from_millis(200))?;
            let name = self.service("web");
            until("web is in DNS", Duration::from_secs(30), || {
                let found = dns.addresses(&name)?;
                found
                    .contains(&node.address)
                    .then_some(())
                    .context(name.clone())
            })?;
        }
        Ok(())
    }

    pub(crate) fn service(&self, name: &str) -> String {
        format!("{name}.service.{}", self.domain)
    }

    /// Waits until every node has all nodes in its catalog.
    pub(crate) fn wait_for_members(&self) -> Result<()> {
        for node in &self.nodes {
            until(
                "all nodes are in the catalog",
                Duration::from_secs(60),
                || {
                    let text = http::ask(node.at(HTTP), "GET", "/v1/catalog/nodes?stale", "")?;
                    let rows: Vec<Value> = serde_json::from_str(&text)?;
                    if rows.len() < self.nodes.len() {
                        bail!("{} of {} nodes", rows.len(), self.nodes.len());
                    }
                    Ok(())
                },
            )?;
        }
        Ok(())
    }
}
