//! The addresses of the Swarm's own networks. Containers reach no real host whose address one of their
//! networks has, and Docker, which takes 10.0.0.0/8, does not look for that.

use ipnet::Ipv4Net;

/// Docker's default pool, then one that only providers use between their routers and customers.
const POOLS: [([u8; 4], u8); 2] = [([10, 0, 0, 0], 8), ([100, 64, 0, 0], 10)];
/// The smallest pool: 256 networks of 254 addresses each.
const SMALLEST: u8 = 16;

/// What can be said about the Swarm's networks only when it is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Networks {
    /// Each gets a part of this one; `None`: Docker's default.
    pub pool: Option<Ipv4Net>,
    /// UDP, between nodes.
    pub data_port: u16,
}

/// The largest pool that overlaps none of the networks `in_use`; `None`: Docker's default is free, or there is
/// no other.
#[must_use]
pub fn free_pool(in_use: &[Ipv4Net]) -> Option<Ipv4Net> {
    // A host's route often names only a part of its site's network.
    let around = |network: &Ipv4Net| {
        let prefix = network.prefix_len().min(SMALLEST);
        Ipv4Net::new(network.network(), prefix).map_or(*network, |site| site.trunc())
    };
    let in_use: Vec<Ipv4Net> = in_use.iter().map(around).collect();
    let is_free = |pool: &Ipv4Net| !in_use.iter().any(|network| overlap(pool, network));
    let pools = POOLS.iter().enumerate();
    let pools = pools.filter_map(|(at, (first, prefix))| {
        Some((at, Ipv4Net::new((*first).into(), *prefix).ok()?))
    });
    for (at, pool) in pools {
        if is_free(&pool) {
            return (at > 0).then_some(pool);
        }
        // The highest addresses are the least used.
        let parts = (pool.prefix_len() + 1..=SMALLEST).filter_map(|prefix| {
            let mut parts: Vec<Ipv4Net> = pool.subnets(prefix).ok()?.collect();
            parts.reverse();
            parts.into_iter().find(is_free)
        });
        if let Some(part) = parts.into_iter().next() {
            return Some(part);
        }
    }
    None
}

/// The networks of the Swarm that have addresses of a network in use outside of it.
#[must_use]
pub fn hiding<'a>(
    swarm: &'a [(String, Ipv4Net)],
    in_use: &[Ipv4Net],
) -> Vec<&'a (String, Ipv4Net)> {
    let hides =
        |(_, subnet): &&(String, Ipv4Net)| in_use.iter().any(|other| overlap(subnet, other));
    swarm.iter().filter(hides).collect()
}

fn overlap(one: &Ipv4Net, other: &Ipv4Net) -> bool {
    one.contains(other) || other.contains(one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn networks(texts: &[&str]) -> Vec<Ipv4Net> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_pool_overlaps_nothing_that_is_in_use() {
        for (in_use, pool) in [
            (&["192.168.101.0/24", "172.17.0.0/16"][..], None),
            (&["10.0.1.0/24"], Some("10.128.0.0/9")),
            (&["10.0.0.0/16", "10.200.3.0/24"], Some("10.128.0.0/10")),
            (&["10.0.0.0/9", "10.255.0.0/16"], Some("10.128.0.0/10")),
            (&["10.0.0.0/8"], Some("100.64.0.0/10")),
            (&["10.0.0.0/8", "100.64.0.0/10"], None),
        ] {
            let pool = pool.map(|pool| pool.parse().unwrap());
            assert_eq!(free_pool(&networks(in_use)), pool, "{in_use:?}");
        }
    }

    #[test]
    fn a_network_with_the_site_s_addresses_hides_them() {
        let swarm = [("ingress", "10.0.0.0/24"), ("shop_default", "10.0.22.0/24")];
        let swarm = swarm.map(|(name, subnet)| (name.to_owned(), subnet.parse().unwrap()));
        assert_eq!(hiding(&swarm, &networks(&["10.0.22.128/25"])), [&swarm[1]]);
        assert_eq!(hiding(&swarm, &networks(&["10.0.0.0/16"])).len(), 2);
        assert_eq!(hiding(&swarm, &networks(&["10.1.0.0/16"])).len(), 0);
    }
}
