//! The addresses of the Swarm's own networks. Containers reach no real host whose address one of their
//! networks has, and Docker, which takes 10.0.0.0/8, does not look for that.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

/// The pool is a part of the first network that has a free one. Only providers use the second one.
const RANGES: [(Ipv4Addr, u8); 2] = [
    (Ipv4Addr::new(10, 0, 0, 0), 8),
    (Ipv4Addr::new(100, 64, 0, 0), 10),
];
/// Sites prefer low, high and round numbers, and Kubernetes uses those from 10.232.0.0 up.
const PREFERRED: Ipv4Addr = Ipv4Addr::new(10, 228, 0, 0);
/// The prefix of a pool with 1,024 networks of 254 addresses each.
const POOL_PREFIX: u8 = 14;

/// What can be said about the Swarm's networks only when it is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Networks {
    /// Each gets a part of this one; `None`: Docker's default.
    pub pool: Option<Ipv4Net>,
    /// UDP, between nodes.
    pub data_port: u16,
}

/// A pool that overlaps none of the networks `in_use`, if there is one.
pub fn free_pool(in_use: &[Ipv4Net]) -> Option<Ipv4Net> {
    let ranges = RANGES.map(|(first, prefix)| Ipv4Net::new_assert(first, prefix));
    let mut pools: Vec<Ipv4Net> = ranges
        .iter()
        .flat_map(|range| range.subnets(POOL_PREFIX))
        .flatten()
        .collect();
    pools.sort_by_key(|pool| pool.network().to_bits().abs_diff(PREFERRED.to_bits()));
    pools
        .into_iter()
        .find(|pool| !in_use.iter().any(|network| overlap(pool, network)))
}

/// The networks of the Swarm that have addresses of a network in use outside of it.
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
            (
                &["192.168.101.0/24", "10.0.1.0/24"][..],
                Some("10.228.0.0/14"),
            ),
            (&["10.230.3.0/24"], Some("10.224.0.0/14")),
            (&["10.128.0.0/9"], Some("10.124.0.0/14")),
            (&["10.0.0.0/8"], Some("100.64.0.0/14")),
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
