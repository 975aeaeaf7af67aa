//! The floating IP address, as a visitor in the servers' network sees it.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::floating_ip::{self, ADDRESS, is_held_by};
use harness::http::Connection;
use harness::lab::{self, Lab, Machine};
use harness::needs::{self, Need};
use harness::process::{self, Process};
use harness::{Cluster, Node, binary, swarm, wait};

use super::{TAKES, briefly, entry};
use crate::docker::up::sh;

const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const HEALTH_PATH: &str = "/.well-known/swarmer/health";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// A distant visitor's request arrives this long after its connection.
const LATENCY: Duration = Duration::from_millis(50);
/// The time that running requests get to end in a handover.
const GRACE: Duration = Duration::from_millis(500);
/// Twice as long as a server waits before it takes the address.
const WATCH: Duration = Duration::from_millis(3500);

struct Site {
    services: BTreeMap<&'static str, Process>,
    proxies: BTreeMap<&'static str, Process>,
    visitor: Arc<Machine>,
    /// The servers' names by their hardware addresses.
    names: BTreeMap<String, &'static str>,
    cluster: Cluster,
}

#[test]
fn z5_z6_visitors_reach_a_living_server_at_the_floating_address() -> Result<()> {
    if !needs::met(&[lab::ENGINE_NEEDS, &[Need::Program("keepalived")]].concat()) {
        return Ok(());
    }
    let mut site = Site::start()?;
    let result = run(&mut site);
    result.map_err(|error| anyhow!("{error:#}\n{}", site.logs()))
}

/// The servers' addresses give s3 the highest priority in VRRP, and s1 the lowest.
fn run(site: &mut Site) -> Result<()> {
    site.start_service("s3")?;
    site.settle(&["s3"])?;
    site.start_service("s2")?;
    site.start_service("s1")?;

    restart_agent(site, "s3")?;
    drain(site, "s3")?;
    let holder = site.settle_with_status(&["s1", "s2"])?;
    let holder = cut_power(site, holder)?;
    let holder = stop_proxy(site, holder)?;
    let holder = heal_partition(site, holder)?;
    lose_quorum(site, holder)
}

/// Z6, with an `admin_network` in which the floating address is the lowest and the first that the host lists.
fn restart_agent(site: &Site, holder: &'static str) -> Result<()> {
    let node = site.cluster.node(holder);
    let own = node.address();
    node.terminate()?;
    // The address is added again, and so listed last. Meanwhile, the host has it with another prefix.
    let listed = sh(
        node,
        &format!(
            "ip address add {own}/25 dev eth0; ip address del {own}/24 dev eth0
            ip address add {own}/24 dev eth0; ip address del {own}/25 dev eth0
            ip route replace default via 10.77.0.1; ip -4 -brief address show eth0"
        ),
    )?;
    ensure!(
        listed.contains(&format!("{ADDRESS}/32 {own}/24")),
        "{listed}"
    );
    site.stays("its agent is stopped", holder)?;

    let settings = node.settings().to_string();
    let exact = format!("admin_network: {own}\n");
    ensure!(settings.contains(&exact));
    node.start_with(&settings.replace(&exact, "admin_network: 10.77.0.0/24\n"))?;
    site.cluster.wait_serving()?;
    for other in site.cluster.nodes() {
        let found = other.resolve(&format!("{holder}.node.dev.test"))?;
        ensure!(found == [own], "{} has {found:?}", other.name());
    }
    let route = sh(node, &format!("ip route get {}", site.visitor.address()))?;
    ensure!(route.contains(&format!("src {own} ")), "{route}");
    site.settle_with_status(&[holder]).map(drop)
}

fn drain(site: &Site, holder: &'static str) -> Result<()> {
    let node = site.cluster.node(holder);
    site.wait("all engines manage the Swarm", || {
        swarm::has_managers(node, 3)
    })?;
    let set = |availability| {
        let arguments = ["node", "update", "--availability", availability, holder];
        process::run_docker(node.command("docker").args(arguments))
    };
    // The agents pause a node whose lease has expired, even if only its agent was stopped.
    set("pause")?;
    site.stays("its node is paused", holder)?;
    thread::scope(|scope| {
        let drained = scope.spawn(|| {
            set("drain")?;
            site.wait("another server answers the visitor", || {
                ensure!(site.visited()? != holder && !is_held_by(node)?);
                Ok(())
            })
        });
        let mut has_missed_grace = false;
        while !drained.is_finished() {
            let begun = Instant::now();
            if let Err(error) = request(site.connect()?) {
                // On a starved machine, the one request that runs when the handover begins can be too slow.
                let took = begun.elapsed();
                ensure!(took > GRACE && !has_missed_grace, "{error:#}");
                eprintln!("    a request broke after {took:.1?}, beyond its grace period");
                has_missed_grace = true;
            }
        }
        drained.join().unwrap()
    })
}

/// Returns the new holder, as the following steps do.
fn cut_power(site: &mut Site, holder: &'static str) -> Result<&'static str> {
    site.cluster.net().unplug(holder)?;
    site.services.remove(holder);
    site.proxies.remove(holder);
    site.cluster.power_off(holder)?;
    // The lab's machine keeps its interface, which a real one loses.
    let flush = format!("ip address flush to {ADDRESS}");
    sh(site.cluster.node(holder), &flush)?;
    let next = site.settle_with_status(&others(holder))?;

    site.cluster.power_on(holder)?;
    site.start_proxy(holder)?;
    site.start_service(holder)?;
    site.stays("the former holder has returned", next)?;
    Ok(next)
}

fn stop_proxy(site: &mut Site, holder: &'static str) -> Result<&'static str> {
    site.proxies.remove(holder);
    let next = site.settle_with_status(&others(holder))?;
    site.start_proxy(holder)?;
    Ok(next)
}

/// The visitor reaches both sides, and must end up at the server that keeps the address.
fn heal_partition(site: &Site, holder: &'static str) -> Result<&'static str> {
    for other in others(holder) {
        site.cluster.net().cut(holder, other)?;
    }
    site.wait("each side has a holder", || {
        let holders = site.holders()?;
        ensure!(
            holders.len() == 2 && holders.contains(&holder),
            "{holders:?}"
        );
        ensure!(site.visit()? != holder);
        Ok(())
    })?;
    site.cluster.net().heal_all()?;
    site.settle_with_status(&SERVERS)
}

fn lose_quorum(site: &mut Site, holder: &'static str) -> Result<()> {
    let node = site.cluster.node(holder);
    for other in others(holder) {
        site.cluster.node(other).kill()?;
    }
    site.wait("the holder knows no leader", || {
        ensure!(node.leader_address().is_err());
        Ok(())
    })?;
    site.stays("the quorum is lost", holder)?;

    // The address also moves when no agent runs.
    node.kill()?;
    site.proxies.remove(holder);
    site.settle(&others(holder)).map(drop)
}

fn others(name: &str) -> Vec<&'static str> {
    SERVERS.into_iter().filter(|other| *other != name).collect()
}

fn request(stream: TcpStream) -> Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    wait::briefly(LATENCY);
    let mut connection = Connection::over(stream, &ADDRESS.to_string());
    connection.call("GET", HEALTH_PATH, b"")?.ok().map(drop)
}

impl Site {
    /// Starts three servers with the members-only firewall and their proxies.
    fn start() -> Result<Self> {
        let lab = Arc::new(Lab::new()?);
        let plan = Cluster::of(3).with("firewall: { enabled: true }");
        let cluster = plan.in_lab(&lab).docker().prepare()?;
        let mut site = Self {
            services: BTreeMap::new(),
            proxies: BTreeMap::new(),
            visitor: lab.machine("visitor")?,
            names: BTreeMap::new(),
            cluster,
        };
        for name in SERVERS {
            let node = site.cluster.node(name);
            floating_ip::configure(node)?;
            let link = sh(node, "ip -brief link show eth0")?;
            let hardware = link.split_whitespace().nth(2).context("no interface")?;
            site.names.insert(hardware.to_owned(), name);
            node.start()?;
            site.start_proxy(name)?;
        }
        site.cluster.wait_serving()?;
        let s1 = site.cluster.node("s1");
        process::run(&mut s1.swarmer_as_root(&["proxy", "on", "--ca", "cluster", "--yes"])?)?;
        Ok(site)
    }

    fn start_proxy(&mut self, name: &'static str) -> Result<()> {
        self.proxies.insert(name, entry(self.cluster.node(name))?);
        Ok(())
    }

    /// Returns when the server's keepalived listens to the others.
    fn start_service(&mut self, name: &'static str) -> Result<()> {
        let node = self.cluster.node(name);
        let service = floating_ip::start(node, &binary::swarmer()?)?;
        self.services.insert(name, service);
        self.wait(&format!("{name} takes part"), || {
            sh(
                node,
                "ip -4 maddress show eth0 | grep -E '224.0.0.[0-9]{3}'",
            )
            .map(drop)
        })
    }

    fn connect(&self) -> Result<TcpStream> {
        let connect = || TcpStream::connect_timeout(&(ADDRESS, 80).into(), REQUEST_TIMEOUT);
        self.visitor.inside(connect).context("connect")
    }

    /// Sends a request on a new connection, and returns the server that it went to.
    fn visit(&self) -> Result<&'static str> {
        request(self.connect()?)?;
        self.visited()
    }

    /// The server to which the visitor sends its packets.
    fn visited(&self) -> Result<&'static str> {
        let arguments = ["neighbour", "show", &ADDRESS.to_string()];
        let neighbour = process::run(self.visitor.command("ip").args(arguments))?;
        let mut words = neighbour.split_whitespace();
        let name = words.find_map(|word| self.names.get(word));
        name.copied().context(neighbour.clone())
    }

    fn holders(&self) -> Result<Vec<&'static str>> {
        let mut holders = Vec::new();
        for name in SERVERS {
            if is_held_by(self.cluster.node(name))? {
                holders.push(name);
            }
        }
        Ok(holders)
    }

    /// Fails unless the visitor is served by one of the `expected` servers, and no other server has the address.
    fn holder(&self, expected: &[&str]) -> Result<&'static str> {
        let visited = self.visit()?;
        let holders = self.holders()?;
        ensure!(
            expected.contains(&visited) && holders == [visited],
            "{visited} serves the visitor, and {holders:?} have the address"
        );
        Ok(visited)
    }

    fn settle(&self, expected: &[&str]) -> Result<&'static str> {
        let fact = format!("one of {expected:?} serves the visitor");
        self.wait(&fact, || self.holder(expected))
    }

    fn settle_with_status(&self, expected: &[&str]) -> Result<&'static str> {
        let fact = format!("one of {expected:?} serves the visitor, and the status names it");
        self.wait(&fact, || {
            let holder = self.holder(expected)?;
            let mut command = self.cluster.node(holder).swarmer_as_root(&["status"])?;
            let status = process::printed(&process::output(&mut command)?);
            let line = format!("floating  {ADDRESS}, held by {holder}\n");
            ensure!(status.contains(&line), "{status}");
            ensure!(!status.contains("floating IP address"), "{status}");
            Ok(holder)
        })
    }

    fn stays(&self, although: &str, holder: &str) -> Result<()> {
        let fact = format!("{holder} serves the visitor although {although}");
        eprintln!("    checking that {fact}");
        wait::holds_for(&fact, WATCH, || self.holder(&[holder]).map(drop))
    }

    fn wait<T>(&self, fact: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
        let look = || look().inspect_err(|_| briefly());
        let (took, result) = wait::timed(|| self.cluster.wait(fact, TAKES, look));
        eprintln!("    {took:.1?} until {fact}");
        result
    }

    fn logs(&self) -> String {
        let log = |node: &Node| process::tail(&node.folder().join("floating-ip.log"), 40);
        let logs: Vec<String> = self.cluster.nodes().iter().map(log).collect();
        logs.join("\n\n")
    }
}
