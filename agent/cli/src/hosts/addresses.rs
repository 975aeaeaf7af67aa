//! Which of its addresses each host uses for the cluster.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use swarmer_core::model::is_public;

use super::candidate::Candidate;
use super::host_problems::Problem;

/// Private addresses with fewer leading bits in common are in unrelated networks.
const SHORTEST_COMMON_PREFIX: u32 = 8;

/// Lists the possible choices, best first. Each has one address per host. Private networks that all
/// hosts seem to share come first; only a test can tell whether they do.
///
/// `network` is the value of `--network`. `server` is the address of a server of an existing cluster.
pub(crate) fn choices(
    hosts: &[Candidate],
    network: Option<IpNet>,
    server: Option<IpAddr>,
) -> Result<Vec<Vec<IpAddr>>, Problem> {
    let options = hosts.iter().map(|host| options(host, network));
    let options: Vec<Vec<IpAddr>> = options.collect::<Result<_, _>>()?;
    let anchors = match (server, options.as_slice()) {
        (Some(server), _) => vec![server],
        (None, [first, _, ..]) => first.clone(),
        (None, _) => Vec::new(),
    };
    let private = anchors.into_iter().filter(|anchor| !is_public(*anchor));
    let mut shared: Vec<_> = private
        .filter_map(|anchor| near(anchor, &options))
        .collect();
    shared.sort_by_key(|(prefix, _)| Reverse(*prefix));
    let mut choices: Vec<Vec<IpAddr>> = Vec::new();
    let pick = |follows_ssh: bool| -> Vec<IpAddr> {
        let all = hosts.iter().zip(&options);
        all.filter_map(|(host, own)| usual_address(host, own, follows_ssh))
            .collect()
    };
    // SSH may have reached a floating address, which the host does not use for its own connections.
    let usual = pick(true);
    let primary = pick(false);
    let shared = shared.into_iter().map(|(_, choice)| choice);
    for choice in shared.chain([usual.clone(), primary]) {
        if choice.iter().collect::<BTreeSet<_>>().len() == hosts.len() && !choices.contains(&choice)
        {
            choices.push(choice);
        }
    }
    let mut seen = BTreeSet::new();
    let repeated = hosts
        .iter()
        .zip(usual)
        .find(|(_, address)| !seen.insert(*address));
    match repeated {
        Some((host, address)) if choices.is_empty() => Err(host.error(
            format!("another host also has the address {address}"),
            "Each node needs its own address that the others can reach. Choose them with --network or --address.",
        )),
        _ => Ok(choices),
    }
}

/// The addresses that the host may use. The list is never empty.
fn options(host: &Candidate, network: Option<IpNet>) -> Result<Vec<IpAddr>, Problem> {
    let all: Vec<IpAddr> = host.addresses().collect();
    let listed = all
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    let in_use = match host.membership() {
        Some(_) => host.configured_address(),
        None => host.swarm().and_then(|swarm| swarm.address.parse().ok()),
    };
    let is_wanted = |address: &IpAddr| match host.address {
        Some(wanted) => *address == wanted,
        None => network.is_none_or(|network| network.contains(address)),
    };
    if let Some(address) = in_use.filter(|address| !is_wanted(address)) {
        return Err(host.error(
            format!("the host already uses {address} in its cluster or Swarm"),
            "Leave out --address and --network.",
        ));
    }
    if let Some(address) = in_use.filter(|address| !all.contains(address)) {
        return Err(host.error(
            format!("Docker advertises {address} to its Swarm, but the host has only {listed}"),
            "Nodes cannot reach each other through NAT. Join the Swarm again with one of the host's own addresses.",
        ));
    }
    let mut options: Vec<IpAddr> = all.into_iter().filter(is_wanted).collect();
    options.retain(|address| in_use.is_none_or(|used| used == *address));
    if !options.is_empty() {
        return Ok(options);
    }
    let text = match (host.address, network) {
        (Some(wanted), _) => format!("the host does not have the address {wanted}, only {listed}"),
        (None, Some(network)) => format!("the host has no address in {network}, only {listed}"),
        (None, None) => "the host has no network address".to_owned(),
    };
    Err(host.error(
        text,
        "Use an address of one of the host's own interfaces, also if the host is behind NAT.",
    ))
}

/// Each host's private address that is closest to `anchor`, and the length of their common prefix.
/// Prefix lengths of interfaces do not help here, because some clouds configure every address as /32.
fn near(anchor: IpAddr, options: &[Vec<IpAddr>]) -> Option<(u32, Vec<IpAddr>)> {
    let common = |address: IpAddr| match (anchor, address) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => 0,
    };
    let closest = options.iter().map(|own| {
        let private = own.iter().copied().filter(|address| !is_public(*address));
        private.max_by_key(|address| common(*address))
    });
    let choice: Vec<IpAddr> = closest.collect::<Option<_>>()?;
    let prefix = choice.iter().map(|address| common(*address)).min()?;
    (prefix >= SHORTEST_COMMON_PREFIX).then_some((prefix, choice))
}

/// Prefers IPv4, then the address that SSH reached, then the interface of the default route.
fn usual_address(host: &Candidate, options: &[IpAddr], follows_ssh: bool) -> Option<IpAddr> {
    options.iter().copied().min_by_key(|address| {
        let mut own = host.facts.addresses.iter();
        let is_default =
            own.any(|candidate| candidate.is_default && candidate.network.addr() == *address);
        (
            address.is_ipv6(),
            follows_ssh && host.ssh_address != Some(*address),
            !is_default,
        )
    })
}
