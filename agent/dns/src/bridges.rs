//! Docker's bridges on this host, and the containers behind them.

use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use parking_lot::Mutex;
use swarmer_plan::node_checks::Bridge;
use swarmer_runtime::task::clock;

/// The list of bridges is read again when it is older than this.
const MAX_AGE: Duration = Duration::from_secs(1);

pub struct BridgeInterface {
    pub kind: Bridge,
    pub name: String,
    /// The host's address on the bridge, with the network's prefix length.
    pub network: Ipv4Net,
}

impl BridgeInterface {
    /// The address that the first container on this bridge usually gets.
    pub fn container_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.network.addr().to_bits().saturating_add(1))
    }
}

pub fn interfaces() -> Vec<BridgeInterface> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let bridge = |interface: if_addrs::Interface| match interface.addr {
        if_addrs::IfAddr::V4(address) => Some(BridgeInterface {
            kind: Bridge::of(&interface.name)?,
            network: Ipv4Net::new(address.ip, address.prefixlen).ok()?,
            name: interface.name,
        }),
        if_addrs::IfAddr::V6(_) => None,
    };
    interfaces.into_iter().filter_map(bridge).collect()
}

pub fn networks() -> Vec<Ipv4Net> {
    interfaces().iter().map(|bridge| bridge.network).collect()
}

/// Recognises the containers of this host by their addresses. The host routes these addresses to its own bridges, so
/// an outside client that forges one does not get the answer.
pub(super) struct LocalContainers {
    list_networks: fn() -> Vec<Ipv4Net>,
    cached: Mutex<Option<(Instant, Vec<Ipv4Net>)>>,
}

impl LocalContainers {
    pub(super) fn new(list_networks: fn() -> Vec<Ipv4Net>) -> Self {
        Self {
            list_networks,
            cached: Mutex::new(None),
        }
    }

    pub(super) fn contains(&self, client: IpAddr) -> bool {
        let IpAddr::V4(client) = client else {
            return false;
        };
        let mut cached = self.cached.lock();
        let now = clock::now();
        cached.take_if(|(read, _)| now.saturating_duration_since(*read) >= MAX_AGE);
        let (_, networks) = cached.get_or_insert_with(|| (now, (self.list_networks)()));
        networks.iter().any(|network| network.contains(&client))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_networks_of_present_bridges_count() {
        static READS: AtomicU8 = AtomicU8::new(0);
        let containers = LocalContainers::new(|| {
            let second = 17 + READS.fetch_add(1, Ordering::Relaxed);
            vec![Ipv4Net::new([172, second, 0, 1].into(), 16).unwrap()]
        });
        let contains = |second: u8| containers.contains([172, second, 0, 2].into());
        assert!(contains(17) && !contains(18) && !contains(31));
        tokio::time::advance(MAX_AGE).await;
        assert!(contains(18) && !contains(17));
    }
}
