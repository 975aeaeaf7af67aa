//! The demo's network. The host is one more machine on the nodes' switch, so it reaches them without forwarding.
//!
//! The uplink is `slirp4netns`, which makes the nodes' outgoing connections as an ordinary program on the host. The
//! host therefore needs no NAT rule and no `ip_forward`, and its firewall's FORWARD policy does not matter.

use std::net::Ipv4Addr;
use std::path::Path;

use ipnet::Ipv4Net;
use serde::Deserialize;

use super::record::{Demo, Node};
use super::{commands, requirements, tree};
use crate::demo::error::DemoError;
use swarmer_launcher::namespaces::MACHINE;
use swarmer_launcher::switch::{self, Subnet};

const SWITCH: &str = "switch";
const UPLINK: &str = "uplink";
pub(super) const TREES: [&str; 2] = [UPLINK, SWITCH];
/// The last byte of the host's address on the switch.
const HOST: u8 = 2;
/// At this address, `slirp4netns` forwards queries to the host's resolver, even if that is on loopback.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 3);
/// The /16 networks from which the subnet is taken, in order of preference. The last is reserved for benchmarks, and
/// serves hosts whose VPN has routes for all private networks.
const RANGES: [[u8; 2]; 4] = [[192, 168], [10, 77], [172, 29], [198, 19]];
/// Routes with a shorter prefix are default routes, such as the 0.0.0.0/1 of many VPNs.
const SHORTEST_PREFIX: u8 = 8;
/// Makes the switch a router to the uplink. Link-local addresses are excluded, because a cloud host's credentials are
/// served at one of them.
const ROUTER: &str = "
echo 1 >/proc/sys/net/ipv4/ip_forward
ip route add unreachable 169.254.0.0/16
nft add table ip uplink
nft add chain ip uplink postrouting '{ type nat hook postrouting priority 100; }'
nft add rule ip uplink postrouting oifname tap0 masquerade
";
/// The shell stays, because its command line has the tree's label.
const IDLE: &str = "while :; do sleep 86400; done";

#[derive(Deserialize)]
struct Route {
    dst: String,
}

/// Chooses a subnet that overlaps none of the host's routes, in any routing table.
pub(super) async fn free_subnet() -> Result<Subnet, DemoError> {
    let mut ip = commands::on_host("ip");
    ip.args(["-4", "-json", "route", "show", "table", "all"]);
    let listed = commands::run("list the host's routes", ip).await?;
    let routes: Vec<Route> = serde_json::from_str(&listed)
        .map_err(|error| DemoError::io("read", "the host's routes", error.into()))?;
    let destinations: Vec<&str> = routes.iter().map(|route| route.dst.as_str()).collect();
    first_free(&destinations).ok_or(DemoError::NoSubnet)
}

fn first_free(destinations: &[&str]) -> Option<Subnet> {
    let parse = |text: &&str| {
        let host = || text.parse::<Ipv4Addr>().ok().map(Ipv4Net::from);
        text.parse::<Ipv4Net>().ok().or_else(host)
    };
    let mut used: Vec<Ipv4Net> = destinations.iter().filter_map(parse).collect();
    used.retain(|route| route.prefix_len() >= SHORTEST_PREFIX);
    let mut candidates = RANGES
        .into_iter()
        .flat_map(|[a, b]| (77..=99).map(move |c| Subnet([a, b, c])));
    candidates.find(|subnet| {
        let first = subnet.address(0);
        let last = subnet.address(255);
        used.iter()
            .all(|route| route.broadcast() < first || last < route.network())
    })
}

/// The name of the host's interface. It has the 15 characters that Linux allows.
fn interface(demo: &Demo) -> String {
    format!("swarmer{}", demo.id)
}

/// Starts the switch, connects the host to it, and starts the uplink if this machine can run it.
pub(super) async fn start(demo: &Demo) -> Result<(), DemoError> {
    tree::write(demo, SWITCH, &(switch::setup(demo.subnet()) + ROUTER), IDLE)?;
    let switch = tree::start(demo, SWITCH, &MACHINE).await?;
    let pid = switch.pid;
    let interface = interface(demo);
    switch.release().await?;
    let purpose = "connect this machine to the demo's network";
    let plug = switch::plug("host", &interface, std::process::id());
    commands::run(purpose, commands::script_in(pid, &plug)).await?;
    let address = demo.subnet().address(HOST);
    let mut configure = commands::on_host("sh");
    configure.arg("-ec").arg(format!(
        "ip addr add {address}/24 dev {interface}; ip link set {interface} up"
    ));
    commands::run(purpose, configure).await?;
    if missing_for_uplink().is_some() {
        return Ok(());
    }
    let slirp = format!(
        "slirp4netns --configure --disable-host-loopback --enable-sandbox \
         --netns-type=path /proc/{pid}/ns/net tap0\nexit"
    );
    tree::write(demo, UPLINK, "", &slirp)?;
    tree::start(demo, UPLINK, &[]).await?.release().await
}

fn missing_for_uplink() -> Option<&'static str> {
    if !requirements::is_installed("slirp4netns") {
        return Some(
            "slirp4netns is not installed. Install that package, and start the demo again",
        );
    }
    (!Path::new("/dev/net/tun").exists()).then_some("this machine has no /dev/net/tun")
}

/// Why the nodes cannot reach the host's networks, if the uplink is not running.
pub(super) fn uplink_problem(demo: &Demo) -> Option<String> {
    let log = tree::log(demo, UPLINK);
    let exited = || format!("slirp4netns has exited. Its log is {}", log.display());
    let problem = || missing_for_uplink().map_or_else(exited, str::to_owned);
    tree::root(demo, UPLINK).is_none().then(problem)
}

/// The DNS servers to which the nodes forward outside names, as a YAML list.
pub(super) fn recursors() -> String {
    match missing_for_uplink() {
        Some(_) => "[]".to_owned(),
        None => format!("[{RESOLVER}]"),
    }
}

/// Connects a node, whose namespaces are those of the process `pid`, to the switch.
pub(super) async fn plug(demo: &Demo, node: &Node, pid: u32) -> Result<(), DemoError> {
    let switch = tree::root(demo, SWITCH).ok_or(DemoError::NoNetwork)?;
    unplug(demo, node).await?;
    let script = commands::script_in(switch, &switch::plug(&node.name, "eth0", pid));
    let purpose = format!("connect {} to the demo's network", node.name);
    commands::run(&purpose, script).await.map(drop)
}

/// Removes a node's port. Unclosed connections can keep a dead node's network namespace alive for minutes, and it
/// would answer for the node's address.
pub(super) async fn unplug(demo: &Demo, node: &Node) -> Result<(), DemoError> {
    let Some(switch) = tree::root(demo, SWITCH) else {
        return Ok(());
    };
    let script = commands::script_in(switch, &delete_link(&node.name));
    let purpose = format!("disconnect {} from the demo's network", node.name);
    commands::run(&purpose, script).await.map(drop)
}

pub(super) async fn stop(demo: &Demo) -> Result<(), DemoError> {
    tree::kill(demo, &TREES).await?;
    let mut delete = commands::on_host("sh");
    delete.arg("-c").arg(delete_link(&interface(demo)));
    commands::run("remove the demo's network interface", delete)
        .await
        .map(drop)
}

/// The script succeeds if the link is gone. The kernel may be removing it at the same time, with its namespace.
fn delete_link(name: &str) -> String {
    format!("ip link delete {name} || ! ip link show {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subnet_overlaps_no_route_of_the_host() {
        let private = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
        for (routes, expected) in [
            (
                &["default", "0.0.0.0/1", "128.0.0.0/1"][..],
                Some([192, 168, 77]),
            ),
            (&["192.168.77.0/24"], Some([192, 168, 78])),
            (
                &["192.168.77.200", "192.168.78.128/25"],
                Some([192, 168, 79]),
            ),
            (&["192.168.64.0/18"], Some([10, 77, 77])),
            (&private, Some([198, 19, 77])),
            (&[&private[..], &["198.18.0.0/15"]].concat(), None),
        ] {
            assert_eq!(first_free(routes), expected.map(Subnet), "{routes:?}");
        }
    }
}
