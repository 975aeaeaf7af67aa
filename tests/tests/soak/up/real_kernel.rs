//! The faults that only the quickstart's network has: IPVS, ESP and nftables together.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::new_token;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::uml::{self, Guest, Operator};
use harness::{process, wait};
use swarmer_launcher::services::BUSYBOX;

use super::visitor::{HOST, Visitor, all_get};

const WITHIN: Duration = Duration::from_secs(180);
const IMAGE: &str = "registry.service.dev.test:5000/echo:1";
/// Adds this machine's socat to BusyBox, and packs the image into `$0`.
const ADD_SOCAT: &str = r#"
cp "$(command -v socat)" $root/bin/
ldd $root/bin/socat | grep -o '/[^ ]*' | xargs cp -L --parents -t $root
tar -C $root -cf "$0" .
"#;
const COMPOSE: &str = r#"
services:
  web:
    image: IMAGE
    command: [sh, -c, "test NUMBER != broken || exit 1; trap exit TERM; echo page >/www/index.html; socat UDP4-RECVFROM:9000,fork PIPE & httpd -f -p 80 -h /www & wait"]
    environment: { RELEASE: "NUMBER" }
    restart: always
    healthcheck: { test: [CMD, test, -e, /www/index.html], interval: 5s, start_period: 2m }
    ports: ["8080:80", "9000:9000/udp", MORE]
    deploy: { mode: global, update_config: { order: start-first } }
"#;
/// Asks the virtual IP often enough to reach the other node's task.
const CALLS: &str = "docker exec $(docker ps -q -f name=shop_web) sh -ec 'for _ in 1 2 3 4; do timeout 5 wget -q -O - http://web; done'";

struct Site {
    lab: Arc<Lab>,
    server: Guest,
    worker: Guest,
    operator: Operator,
}

impl Site {
    fn start() -> Result<Self> {
        let lab = Arc::new(Lab::new()?);
        let token = new_token()?;
        let mut guests = uml::start_cluster(&lab, 1, 1, &token)?;
        let worker = guests.remove(1);
        let server = guests.remove(0);
        let operator = Operator::log_in(&lab, server.address().into(), &token)?;
        let tar = operator.machine().folder().join("tar");
        let mut pack = operator.machine().command("sh");
        process::run(
            pack.args(["-ec", &format!("{BUSYBOX}{ADD_SOCAT}")])
                .arg(&tar),
        )?;
        server.sh(&format!("docker import {} {IMAGE}", tar.display()))?;
        wait::until("the image is pushed", WITHIN, || {
            server.sh(&format!("docker push -q {IMAGE}"))
        })?;
        operator.run("swarm encryption on")?;
        Ok(Self {
            lab,
            server,
            worker,
            operator,
        })
    }

    fn deploy(&self, release: &str, more_ports: &str) -> Result<String> {
        let file = COMPOSE
            .replace("IMAGE", IMAGE)
            .replace("NUMBER", release)
            .replace("MORE", more_ports);
        fs::write(self.operator.project().join("compose.yaml"), file)?;
        self.operator.run("up --publish web")
    }

    /// A visitor of this port on each node.
    fn visitors(&self, port: u16) -> Result<Vec<Visitor>> {
        let visit = |guest: &Guest| {
            let name = format!("{}-{port}", guest.name());
            Visitor::new(
                &self.lab,
                &name,
                guest.address().into(),
                &format!("http://{HOST}:{port}"),
            )
        };
        [&self.server, &self.worker]
            .map(visit)
            .into_iter()
            .collect()
    }

    /// Two sockets, so that each of the two tasks has one.
    fn udp_clients(&self) -> Result<Vec<UdpSocket>> {
        let connect = |_| {
            let socket = self
                .operator
                .machine()
                .inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
            socket.connect((self.server.address(), 9000))?;
            socket.set_read_timeout(Some(Duration::from_secs(2)))?;
            Ok(socket)
        };
        (0..2).map(connect).collect()
    }

    fn changes_ports(&self, visitors: &[Visitor]) -> Result<()> {
        ensure!(self.deploy("broken", r#""8083:80""#).is_err());
        all_get(visitors, "page")?;
        let added = self.deploy("2", r#""8081:80", "8082:81""#)?;
        ensure!(
            added.contains("port 8082 of shop_web accepts no connection"),
            "{added}"
        );
        all_get(visitors, "page")?;
        all_get(&self.visitors(8081)?, "page")?;
        self.operator.run("stack rollback shop --yes")?;
        all_get(visitors, "page")
    }

    /// The server counts the plain packets of the encrypted network, which Docker's rule drops there.
    fn survives_a_flush(&self, visitors: &[Visitor]) -> Result<()> {
        self.worker.sh(CALLS)?;
        let agent = "-xf 'swarmer agent'";
        self.worker.sh(&format!("pkill -STOP {agent}; nft flush ruleset; {CALLS} || touch /run/cut-off; pkill -CONT {agent}; test -e /run/cut-off"))?;
        wait::until(
            "the worker has repaired itself",
            Duration::from_secs(30),
            || {
                self.worker.sh(CALLS)?;
                all_get(visitors, "page")
            },
        )?;
        let dropped = self
            .server
            .sh("iptables -nvxL INPUT | awk '/pol none/ { print $1 }'")?;
        ensure!(dropped == "0\n", "plain packets have arrived: {dropped}");
        Ok(())
    }
}

/// A flow that keeps its removed task lasts for as long as its client sends.
fn are_served(clients: &[UdpSocket]) -> Result<()> {
    wait::until(
        "the UDP clients get answers",
        Duration::from_secs(30),
        || {
            clients.iter().try_for_each(|client| {
                client.send(b"ping")?;
                ensure!(client.recv(&mut [0; 8])? == 4);
                Ok(())
            })
        },
    )
}

fn check(phases: &Phases, site: &mut Site) -> Result<()> {
    site.deploy("1", "")?;
    let visitors = site.visitors(8080)?;
    wait::until("the site works", WITHIN, || all_get(&visitors, "page"))?;

    phases.phase("UDP clients keep their sockets during a release");
    let clients = site.udp_clients()?;
    are_served(&clients)?;
    site.deploy("2", "")?;
    are_served(&clients)?;

    phases.phase(
        "a deploy that adds ports fails, the next one succeeds, and its rollback removes them",
    );
    site.changes_ports(&visitors)?;

    phases.phase("the worker's firewall is flushed");
    site.survives_a_flush(&visitors)?;

    phases.phase("the worker loses its power");
    let clients = site.udp_clients()?;
    are_served(&clients)?;
    // On a machine this slow, Docker's gossip could be first.
    site.server.sh("pkill -STOP -x dockerd")?;
    site.worker.power_off()?;
    wait::until(
        "the agent, and not Docker, has removed the dead task",
        WITHIN,
        || {
            site.server.sh("grep 'ingress_sbox: done' /run/dead-tasks.log; grep 'lb_.*: done' /run/dead-tasks.log")
        },
    )?;
    site.server.sh("nft list table inet swarmer-failover")?;
    are_served(&clients)?;
    site.server.sh("pkill -CONT -x dockerd")?;
    site.server.sh(CALLS).map(drop)
}

#[test]
#[ignore = "make release-check"]
fn n4_s6_the_mesh_and_encryption_survive_deploys_a_flush_and_a_dead_node() -> Result<()> {
    let own = [uml::NFTABLES, Need::Program("curl")];
    if !needs::met(&[lab::ENGINE_NEEDS, uml::NEEDS, &own].concat()) {
        return Ok(());
    }
    let phases = Phases::of("two machines with IPVS, ESP and nftables form a cluster");
    let mut site = Site::start()?;
    check(&phases, &mut site)
        .inspect_err(|_| eprintln!("{}{}", site.server.logs(), site.worker.logs()))
}
