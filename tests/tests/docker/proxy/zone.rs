//! The public zone, with a real parent zone, resolver and CA. The lab's switch plays the Internet.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::Lab;
use harness::needs::Need;
use harness::pebble::{self, Pebble};
use harness::process::{self, Process};
use harness::{Cluster, wait};

use super::entry;
use crate::docker::up::{self, BASE, Project, sh, until};

const AUTHORITY: &str = "198.51.100.1";
pub(crate) const UNBOUND: &str = "198.51.100.2";
/// Only s2 has a public address beside its cluster address.
pub(crate) const SECOND_ADDRESS: &str = "203.0.113.2";
const SET: &str =
    "proxy zone set apps.example.com --ns ns1.example.com,ns2.example.com,ns3.example.com";
/// Python tries one address after another. With this timeout, a dead address is therefore a slow request.
const CLIENT: &str = "
import ssl, sys, time, urllib.request
for _ in range(int(sys.argv[2])):
    begun = time.monotonic()
    context = ssl.create_default_context(cafile=sys.argv[1])
    page = urllib.request.urlopen('https://shop.apps.example.com', timeout=30, context=context).read()
    assert page.strip() == b'shop' and time.monotonic() - begun < 30, page
";

pub(crate) fn is_possible(more: &[Need]) -> bool {
    up::is_possible(
        &[
            &["knotd", "unbound", "dig", "python3"].map(Need::Program),
            pebble::NEEDS,
            more,
        ]
        .concat(),
    )
}

pub(crate) struct Internet {
    pub(crate) proxies: BTreeMap<String, Process>,
    pub(crate) daemons: Vec<Process>,
    pub(crate) pebble: Pebble,
    pub(crate) cluster: Cluster,
}

impl Internet {
    /// Three servers with the firewall run a shop in their zone.
    pub(crate) fn start() -> Result<Self> {
        let lab = Arc::new(Lab::new()?);
        let cluster = Cluster::of(3)
            .with("firewall: { enabled: true }")
            .in_lab(&lab)
            .docker()
            .registry()
            .prepare()?;
        let mut proxies = BTreeMap::new();
        let s2 = cluster.node("s2").address();
        for node in cluster.nodes() {
            node.reconfigure(|settings| settings.recursors = format!("[{UNBOUND}]"));
            let second = match node.name() {
                "s2" => format!("address add {SECOND_ADDRESS} dev eth0"),
                _ => format!("route add {SECOND_ADDRESS} via {s2}"),
            };
            sh(
                node,
                &format!("ip route add 198.51.100.0/24 via 10.77.0.1; ip {second}"),
            )?;
            sh(
                node,
                &format!(
                    "cd {}; install /dev/null systemctl; mount --bind systemctl $(command -v systemctl)",
                    node.folder().display()
                ),
            )?;
            proxies.insert(node.name().to_owned(), entry(node)?);
        }
        let pebble = Pebble::start_with(
            &cluster,
            &[],
            Duration::from_hours(90 * 24),
            &["-dnsserver", &format!("{UNBOUND}:53")],
        )?;
        let mut this = Self {
            proxies,
            daemons: Vec::new(),
            pebble,
            cluster,
        };
        this.outside(&format!("ip link set lo up; ip address add {AUTHORITY}/24 dev lo; ip route add {SECOND_ADDRESS} via {s2}"))?;
        this.start_name_servers()?;
        this.cluster.start_all()?;
        this.cluster.wait_serving()?;
        up::set_up(&this.cluster)?;
        this.deploy()?;
        Ok(this)
    }

    /// Runs a script on the switch, in the cluster's directory.
    pub(crate) fn outside(&self, script: &str) -> Result<String> {
        process::run(self.cluster.net().command("sh").args([
            "-ec",
            &format!("cd {}; {script}", self.cluster.folder().display()),
        ]))
    }

    pub(crate) fn daemon(&mut self, program: &str, flag: &str, config: &str) -> Result<()> {
        let file = self.cluster.folder().join(format!("{program}.conf"));
        let mut command = self.cluster.net().command(program);
        fs::write(
            &file,
            config.replace("DIR", &self.cluster.folder().display().to_string()),
        )?;
        command.args([flag, "-c"]).arg(&file);
        self.daemons.push(Process::spawn(
            program,
            command,
            &file.with_extension("log"),
        )?);
        Ok(())
    }

    fn start_name_servers(&mut self) -> Result<()> {
        let directory = self.cluster.folder();
        let [s1, s3] = ["s1", "s3"].map(|name| self.cluster.node(name).address());
        let soa = "$TTL 300\n@ SOA ns.root. admin.root. 1 60 60 60 1\n";
        let root = format!(". 300 NS ns.root.\nns.root. 300 A {AUTHORITY}\n");
        fs::write(directory.join("hints"), &root)?;
        fs::write(
            directory.join("root.zone"),
            format!("{soa}{root}example.com. NS ns.root.\n"),
        )?;
        fs::write(
            directory.join("example.com.zone"),
            format!(
                "{soa}@ NS ns.root.\nns1 A {s1}\nns2 A {SECOND_ADDRESS}\nns3 A {s3}\napps NS ns1\napps NS ns2\napps NS ns3\nmail MX 1 ns1\nwww.old TXT verified\nalias CNAME ns1\n_acme-challenge CNAME _acme-challenge.apps\n"
            ),
        )?;
        fs::write(
            directory.join("resolv.conf"),
            format!("nameserver {UNBOUND}\noptions attempts:4\n"),
        )?;
        fs::write(directory.join("client.py"), CLIENT)?;
        self.daemon("knotd", "-v", &format!("server:\n  listen: {AUTHORITY}\n  rundir: DIR\ndatabase:\n  storage: DIR\nzone:\n  - domain: .\n    file: DIR/root.zone\n  - domain: example.com\n    file: DIR/example.com.zone\n"))?;
        self.daemon("unbound", "-dd", &format!("server:\ninterface: {UNBOUND}\noutgoing-interface: {UNBOUND}\naccess-control: 0.0.0.0/0 allow\ndo-ip6: no\nmodule-config: iterator\nroot-hints: DIR/hints\nusername: \"\"\nchroot: \"\"\npidfile: \"\"\n"))
    }

    pub(crate) fn shop(&self) -> Result<Project<'_>> {
        Project::new(&self.cluster, "shop")
    }

    fn deploy(&self) -> Result<()> {
        let shop = self.shop()?;
        let cluster = &self.cluster;
        shop.fails(SET, "swarmer proxy on")?;
        shop.run(&format!("proxy on --ca {}", pebble::DIRECTORY))?;
        shop.fails(&SET.replace("apps", "mail"), "has mail records")?;
        let mistakes = SET.replace("apps", "old").replace("ns1", "alias");
        let warnings = shop.prints(&mistakes, "TXT www.old.example.com")?;
        ensure!(
            warnings.contains("alias.example.com is a CNAME"),
            "{warnings}"
        );
        shop.run("proxy zone rm --yes")?;
        shop.prints(SET, SECOND_ADDRESS)?;
        until(cluster, "the zone resolves", || {
            shop.prints("proxy zone", "The zone resolves")
        })?;
        shop.write("compose.yaml", &format!("services: {{web: {{image: '{BASE}', command: [sh, -c, 'echo shop >index.html; exec httpd -f -p 8080'], expose: [8080], stop_signal: SIGKILL, deploy: {{mode: global}}}}}}"))?;
        shop.run("up --host web=shop.apps.example.com")?;
        until(cluster, "the shop has its certificate", || self.visit(10))?;
        self.lists(UNBOUND, 3)?;
        // Otherwise ARP would report a dead host, which no client on the Internet learns.
        self.outside("ip -4 neigh | awk '/lladdr/ { print \"neigh replace\", $1, $2, $3, $4, $5, \"nud permanent\" }' | ip -batch -").map(drop)
    }

    pub(crate) fn visit(&self, times: usize) -> Result<()> {
        self.outside(&format!("unshare -m sh -ec 'mount --bind resolv.conf /etc/resolv.conf; no_proxy=* python3 client.py {} {times}'", self.pebble.root().display())).map(drop)
    }

    pub(crate) fn addresses(&self, server: &str) -> Result<Vec<String>> {
        let answer = self.outside(&format!(
            "dig +short +time=10 @{server} shop.apps.example.com"
        ))?;
        Ok(answer
            .lines()
            .filter(|line| !line.starts_with(';'))
            .map(str::to_owned)
            .collect())
    }

    pub(crate) fn lists(&self, server: &str, count: usize) -> Result<()> {
        until(
            &self.cluster,
            &format!("{server} lists {count} addresses"),
            || {
                let found = self.addresses(server)?;
                ensure!(found.len() == count, "{found:?}");
                Ok(())
            },
        )
    }

    /// Makes the machine's `systemctl` report a shutdown, or ends that.
    pub(crate) fn set_stopping(&self, name: &str, is_stopping: bool) -> Result<()> {
        let file = self.cluster.node(name).folder().join("systemctl");
        Ok(fs::write(
            file,
            if is_stopping {
                "#!/bin/sh\necho stopping"
            } else {
                "#!/bin/sh\necho running"
            },
        )?)
    }
}

#[test]
fn z4_visitors_avoid_a_server_that_dies_or_shuts_down() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let internet = Internet::start()?;
    let cluster = &internet.cluster;
    let shop = internet.shop()?;
    let s1 = cluster.node("s1").address().to_string();
    ensure!(
        !shop
            .prints("certificate ls", "*.apps.example.com")?
            .contains("shop.apps")
    );
    for server in [&s1, SECOND_ADDRESS] {
        let answers = internet.outside(&format!(
            "dig @{server} s1.node.dev.test; dig @{server} +tcp ns1.example.com"
        ))?;
        ensure!(answers.matches("status: REFUSED").count() == 2, "{answers}");
    }
    sh(cluster.node("s1"), "nft delete table inet swarmer-zone")?;
    until(cluster, "the rate limit is restored", || {
        sh(
            cluster.node("s1"),
            "nft list table inet swarmer-zone | grep 'limit rate'",
        )
    })?;
    shop.run(&SET.replace(",ns3.example.com", ""))?;
    for problem in [
        "differs from the cluster's list",
        "lacks the record of a server",
    ] {
        until(cluster, problem, || shop.prints("proxy zone", problem))?;
    }
    shop.run(SET)?;
    internet.lists(&s1, 3)?;

    cluster.power_off("s3")?;
    until(cluster, "s1 refuses gossip with s3", || {
        sh(cluster.node("s1"), "nft list table inet swarmer-failover")
    })?;
    internet.lists(&s1, 2)?;
    internet.lists(SECOND_ADDRESS, 2)?;
    wait::sleep("the resolver's answers expire", Duration::from_secs(11));
    internet.visit(30)?;
    until(cluster, "the address is reported", || {
        shop.prints("proxy zone", "ns3.example.com has no healthy proxy")
    })?;
    shop.fails(
        "members remove s3",
        "First change or remove ns3.example.com",
    )?;

    // The quorum ends with s2.
    internet.set_stopping("s2", true)?;
    std::thread::scope(|scope| {
        let shutdown = scope.spawn(|| wait::timed(|| cluster.shut_down("s2")));
        internet.lists(&s1, 1)?;
        while !shutdown.is_finished() {
            internet.visit(3)?;
            wait::briefly(Duration::from_millis(500));
        }
        let (took, result) = shutdown.join().unwrap();
        ensure!(
            took >= Duration::from_secs(25),
            "the notice lasted {took:?}"
        );
        result
    })?;
    internet.visit(10)
}
