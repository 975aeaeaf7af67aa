//! Whether a client of the plain HTTP port is a program on this host or a container, and what a container may do.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use if_addrs::IfAddr;
use ipnet::IpNet;
use parking_lot::Mutex;
use swarmer_core::config::ContainerAccess;
use swarmer_plan::access::containers::ContainerAddresses;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::base::{Caller, Via};

/// A container can send its first request before the agent has inspected it. The request waits this long for that.
const INSPECTION: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Host,
    Container(IpAddr),
    Elsewhere,
}

impl Origin {
    pub(crate) fn of(stream: &TcpStream) -> Self {
        match (stream.peer_addr(), stream.local_addr()) {
            (Ok(client), Ok(own)) => Self::between(client.ip(), own.ip(), container_networks),
            _ => Self::Elsewhere,
        }
    }

    fn between(client: IpAddr, own: IpAddr, networks: impl FnOnce() -> Vec<IpNet>) -> Self {
        // Programs on this host connect from the address that they connect to.
        if client.is_loopback() || client == own {
            Self::Host
        } else if networks().iter().any(|network| network.contains(&client)) {
            Self::Container(client)
        } else {
            // Any machine on the same network can send packets to the address of Docker's bridge.
            Self::Elsewhere
        }
    }
}

/// The access of this node's containers: the label of their service, or else the node's setting.
pub struct ContainerPolicy {
    default: ContainerAccess,
    /// Whether anything calls [`Self::set`].
    is_updated: bool,
    known: watch::Sender<ContainerAddresses>,
    /// The addresses for which the wait for an inspection has timed out, such as those of build containers.
    missed: Mutex<BTreeSet<IpAddr>>,
}

impl ContainerPolicy {
    #[must_use]
    pub fn new(default: ContainerAccess, is_updated: bool) -> Arc<Self> {
        Arc::new(Self {
            default,
            is_updated,
            known: watch::Sender::default(),
            missed: Mutex::default(),
        })
    }

    pub fn set(&self, addresses: ContainerAddresses) {
        if *self.known.borrow() != addresses {
            self.known.send_replace(addresses);
            self.missed.lock().clear();
        }
    }

    /// Decides for each request, so that a changed label also applies to open connections.
    pub(crate) async fn caller(&self, origin: Origin, is_read: bool) -> Caller {
        Caller::plain(match origin {
            Origin::Host => Via::Host,
            Origin::Container(address) => Via::Container(self.access(address, is_read).await),
            Origin::Elsewhere => Via::Elsewhere,
        })
    }

    async fn access(&self, address: IpAddr, is_read: bool) -> ContainerAccess {
        // Reads do not depend on Docker, unless some container may not read.
        let depends_on_label =
            !is_read || self.default == ContainerAccess::Off || self.known.borrow().denies_reads();
        if self.is_updated && depends_on_label && !self.missed.lock().contains(&address) {
            let mut known = self.known.subscribe();
            let found = known.wait_for(|known| known.contains(address));
            if tokio::time::timeout(INSPECTION, found).await.is_err() {
                self.missed.lock().insert(address);
            }
        }
        self.known.borrow().access(address, self.default)
    }
}

/// Lists the networks of Docker's bridges. Most bridges are created after the agent has started.
fn container_networks() -> Vec<IpNet> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let bridges = interfaces.filter(|interface| {
        interface.name.starts_with("docker") || interface.name.starts_with("br-")
    });
    let networks = bridges.map(|interface| match interface.addr {
        IfAddr::V4(address) => IpNet::new(address.ip.into(), address.prefixlen),
        IfAddr::V6(address) => IpNet::new(address.ip.into(), address.prefixlen),
    });
    networks.flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn t6_containers_are_told_from_the_host_and_from_other_machines() {
        let networks = || ["172.17.0.1/16", "192.168.0.1/20"].map(|net| net.parse().unwrap());
        let container = |address: [u8; 4]| Origin::Container(address.into());
        for (client, own, seen) in [
            ([127, 0, 0, 1], [127, 0, 0, 1], Origin::Host),
            ([127, 0, 0, 1], [127, 77, 0, 2], Origin::Host),
            ([172, 17, 0, 1], [172, 17, 0, 1], Origin::Host),
            ([172, 17, 0, 5], [172, 17, 0, 1], container([172, 17, 0, 5])),
            // A container on a user-defined network connects to the address of the default bridge.
            (
                [192, 168, 0, 5],
                [172, 17, 0, 1],
                container([192, 168, 0, 5]),
            ),
            ([10, 0, 0, 9], [172, 17, 0, 1], Origin::Elsewhere),
            ([10, 0, 0, 9], [127, 0, 0, 1], Origin::Elsewhere),
        ] {
            let found = Origin::between(client.into(), own.into(), || networks().to_vec());
            assert_eq!(found, seen, "{client:?} to {own:?}");
        }
    }
}
