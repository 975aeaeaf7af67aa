//! Takes the tasks of a dead node out of Docker's load balancers, which serve the virtual IPs and the routing mesh.
//! Docker's gossip does that only after 5 to 7 seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// The agent lists the addresses of the dead nodes here, and `swarmer-dead-tasks.path` watches for the file.
pub const DEAD_NODES: &str = "/run/swarmer/dead-nodes";

/// A task in one IPVS service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend {
    /// The firewall mark that identifies the service.
    pub mark: u32,
    pub address: Ipv4Addr,
}

/// The node of each task on other nodes, by the task's address.
pub type Locations = BTreeMap<Ipv4Addr, IpAddr>;

fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect())
}

/// Reads an overlay network's `/proc/net/arp`, and the output of `bridge fdb` there.
pub fn locations(neighbours: &str, forwarding: &str) -> Locations {
    let nodes = rows(forwarding).filter_map(|row| match row[..] {
        [hardware, "dev", _, "dst", node, ..] => Some((hardware, node.parse().ok()?)),
        _ => None,
    });
    let nodes: BTreeMap<&str, IpAddr> = nodes.collect();
    let tasks = rows(neighbours)
        .filter_map(|row| Some((row.first()?.parse().ok()?, *nodes.get(row.get(3)?)?)));
    tasks.collect()
}

/// Reads the backends that get new connections from `/proc/net/ip_vs`.
pub fn backends(table: &str) -> BTreeSet<Backend> {
    let hexadecimal = |text| u32::from_str_radix(text, 16).ok();
    let mut mark = None;
    let backends = rows(table).filter_map(|row| match row[..] {
        ["FWM", number, ..] => {
            mark = hexadecimal(number);
            None
        }
        ["->", address, "Masq", "1", ..] => Some(Backend {
            mark: mark?,
            address: hexadecimal(address.strip_suffix(":0000")?)?.into(),
        }),
        _ => None,
    });
    backends.collect()
}

/// What was taken out of one load balancer.
#[derive(Debug, Default)]
pub struct Removed(BTreeSet<Backend>);

#[derive(Debug, PartialEq, Eq)]
pub struct Changes {
    pub remove: Vec<Backend>,
    pub restore: Vec<Backend>,
}

impl Removed {
    /// A backend is restored if its node answers again before Docker has given it up. After that, Docker adds it.
    pub fn update(
        &mut self,
        present: BTreeSet<Backend>,
        locations: &Locations,
        dead: &BTreeSet<IpAddr>,
    ) -> Changes {
        let is_dead = |backend: &Backend| {
            locations
                .get(&backend.address)
                .is_some_and(|node| dead.contains(node))
        };
        self.0
            .retain(|backend| locations.contains_key(&backend.address));
        let restore = self.0.extract_if(.., |backend| !is_dead(backend)).collect();
        let remove: Vec<Backend> = present.into_iter().filter(is_dead).collect();
        self.0.extend(&remove);
        Changes { remove, restore }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEIGHBOURS: &str = "IP address HW type Flags HW address Mask Device
10.0.1.5         0x1         0x6         02:42:0a:00:01:05     *        vxlan0
10.0.1.6         0x1         0x6         02:42:0a:00:01:06     *        vxlan0";
    const FORWARDING: &str = "02:42:0a:00:01:05 dev vxlan0 master br0
02:42:0a:00:01:05 dev vxlan0 dst 203.0.113.12 link-netnsid 0 self permanent
02:42:0a:00:01:06 dev vxlan0 dst 203.0.113.13 link-netnsid 0 self permanent";
    const TABLE: &str = "IP Virtual Server version 1.2.1 (size=4096)
  -> RemoteAddress:Port Forward Weight ActiveConn InActConn
FWM  00000100 rr
  -> 0A000105:0000      Masq    1      0          3
  -> 0A000106:0000      Masq    1      0          3
FWM  00000101 rr
  -> 0A000105:0000      Masq    0      0          0";

    #[test]
    fn a_backend_is_missing_only_while_its_node_is_dead() {
        let locations = locations(NEIGHBOURS, FORWARDING);
        let dead = ["203.0.113.12".parse().unwrap()].into();
        let backend = Backend {
            mark: 256,
            address: Ipv4Addr::new(10, 0, 1, 5),
        };
        let none = BTreeSet::new;
        let mut removed = Removed::default();
        assert_eq!(
            removed.update(backends(TABLE), &locations, &dead).remove,
            [backend]
        );
        assert_eq!(removed.update(none(), &locations, &dead).restore, []);
        assert_eq!(
            removed.update(none(), &locations, &[].into()).restore,
            [backend]
        );

        // Docker has given the node up too, and its task's address is used again later.
        removed.update(backends(TABLE), &locations, &dead);
        removed.update(none(), &Locations::new(), &dead);
        assert_eq!(removed.update(none(), &locations, &[].into()).restore, []);
    }
}
