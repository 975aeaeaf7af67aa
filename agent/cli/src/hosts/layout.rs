//! Which role each host gets, in a new cluster or in an existing one.

use std::net::{IpAddr, SocketAddr};

use ipnet::Ipv4Net;
use swarmer_core::config::{Config, DEFAULT_RPC_PORT, JoinSource, MAX_EXPECT, SecretSource};
use swarmer_core::model::{ClusterStatus, MemberStatus, MemberSummary, Name, Role, is_public};
use swarmer_plan::network::NetworkSettings;

use super::candidate::{self, Candidate};
use super::host_problems::{Problem, error, warning};
use super::node_config::{self, Cluster, DEFAULT_DATA_PORT, Node};

const DEFAULT_STACK: &str = "swarmer";
const DEFAULT_DC: &str = "dc1";
const USUAL_SERVERS: usize = 3;
const OTHER_CLUSTER: &str = "Leave the host out, or first run `swarmer uninstall` for it.";

/// The options of `swarmer init`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub stack: Option<Name>,
    pub dc: Option<Name>,
    pub servers: Option<usize>,
    pub no_firewall: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub cluster: Cluster,
    /// One node per host, in the order of the hosts.
    pub nodes: Vec<Node>,
    pub warnings: Vec<Problem>,
}

/// The UDP port of the overlay networks. An existing Swarm cannot change its port.
pub(crate) fn data_port(hosts: &[Candidate]) -> u16 {
    let of_swarm = hosts.iter().find_map(|host| host.swarm()?.data_port);
    of_swarm
        .filter(|port| *port != 0)
        .unwrap_or(DEFAULT_DATA_PORT)
}

/// The server token that an earlier `init` wrote to one of these hosts.
pub(crate) fn earlier_token(hosts: &[Candidate]) -> Option<String> {
    // A member's token comes first, because a host that never joined may have an older one.
    let is_formed = hosts.iter().any(|host| host.membership().is_some());
    let mut hosts = hosts
        .iter()
        .filter(|host| host.membership().is_some() == is_formed);
    hosts.find_map(|host| {
        let config = host.config().filter(|config| config.role == Role::Server)?;
        // Only founders list themselves. Other servers have a token from which none can be derived.
        let own = host.configured_address()?;
        let is_founder = join_addresses(&config)
            .iter()
            .any(|address| address.ip() == own);
        match config.token {
            SecretSource::Literal(token) if is_founder => Some(token.expose().to_owned()),
            _ => None,
        }
    })
}

fn join_addresses(config: &Config) -> Vec<SocketAddr> {
    let addresses = config.join.iter().filter_map(|source| match source {
        JoinSource::Address(address) => Some(*address),
        _ => None,
    });
    addresses.collect()
}

/// Plans `swarmer init`. If some hosts have already formed the cluster, the others follow their settings.
pub(crate) fn init(
    hosts: &[Candidate],
    addresses: &[IpAddr],
    options: &Options,
) -> Result<Layout, Problem> {
    let members = hosts
        .iter()
        .filter_map(|host| Some((host, host.membership()?)));
    match members.min_by_key(|(_, config)| config.role) {
        Some((member, config)) => resume(hosts, addresses, options, member, &config),
        None => found(hosts, addresses, options),
    }
}

fn found(hosts: &[Candidate], addresses: &[IpAddr], options: &Options) -> Result<Layout, Problem> {
    let warnings = existing_swarm(hosts)?;
    let is_manager = |host: &Candidate| host.swarm().is_some_and(|swarm| swarm.is_manager);
    let managers = hosts.iter().filter(|host| is_manager(host)).count();
    // The workers of an existing Swarm are promoted only if --servers asks for it.
    let eligible = managers + hosts.iter().filter(|host| host.swarm().is_none()).count();
    let usual = usual_servers(eligible).max(managers);
    let count = options.servers.unwrap_or(usual);
    if count > hosts.len() || count < managers {
        return Err(error(
            format!(
                "--servers {count} does not fit {} hosts, of which {managers} are Swarm managers",
                hosts.len()
            ),
            "Every manager becomes a server, and every server needs a host. Change --servers, or leave it out.",
        ));
    }
    let mut order: Vec<(usize, &Candidate)> = hosts.iter().enumerate().collect();
    order.sort_by_key(|(_, host)| (!is_manager(host), host.swarm().is_some()));
    let chosen: Vec<usize> = order.iter().take(count).map(|(index, _)| *index).collect();
    let name = |given: &Option<Name>, default: &str| {
        given.as_ref().map_or(default, Name::as_str).to_owned()
    };
    let stack = name(&options.stack, DEFAULT_STACK);
    let dc = name(&options.dc, DEFAULT_DC);
    let mut layout = new_cluster(hosts, addresses, &chosen, options, stack, dc)?;
    layout.cluster.data_port = data_port(hosts);
    layout.warnings.splice(..0, warnings);
    Ok(layout)
}

/// The number of servers without `--servers`, if so many hosts could become one.
pub(super) fn usual_servers(hosts: usize) -> usize {
    if hosts < USUAL_SERVERS {
        1
    } else {
        USUAL_SERVERS
    }
}

/// `chosen` has the indexes of the hosts that become servers.
pub(super) fn new_cluster(
    hosts: &[Candidate],
    addresses: &[IpAddr],
    chosen: &[usize],
    options: &Options,
    stack: String,
    dc: String,
) -> Result<Layout, Problem> {
    let nodes = nodes(hosts, addresses, &[], |index, _| {
        role(chosen.contains(&index))
    })?;
    let servers = nodes.iter().filter(|node| node.role == Role::Server);
    let cluster = Cluster {
        stack,
        dc,
        expect: u32::try_from(chosen.len()).unwrap_or(MAX_EXPECT),
        servers: servers
            .map(|node| SocketAddr::new(node.address, DEFAULT_RPC_PORT))
            .collect(),
        firewall: !options.no_firewall,
        firewall_declined: options.no_firewall,
        allow: Vec::new(),
        data_port: DEFAULT_DATA_PORT,
    };
    let warning = tolerance(chosen.len()).filter(|_| hosts.len() > 1);
    Ok(Layout {
        cluster,
        nodes,
        warnings: Vec::from_iter(warning),
    })
}

fn role(is_server: bool) -> Role {
    if is_server {
        Role::Server
    } else {
        Role::Worker
    }
}

fn resume(
    hosts: &[Candidate],
    addresses: &[IpAddr],
    options: &Options,
    member: &Candidate,
    config: &Config,
) -> Result<Layout, Problem> {
    let name = format!("{}:{}", config.stack, config.dc);
    let differs =
        |given: &Option<Name>, own: &Name| given.as_ref().is_some_and(|given| given != own);
    if differs(&options.stack, &config.stack) || differs(&options.dc, &config.dc) {
        let text = format!("the host already belongs to the cluster {name}");
        return Err(member.error(text, OTHER_CLUSTER));
    }
    let is_complete = hosts.iter().all(|host| host.membership().is_some());
    if config.role != Role::Server || !is_complete && earlier_token(hosts).is_none() {
        let text = format!("the host already belongs to the cluster {name}");
        return Err(member.error(
            text,
            "To add hosts to that cluster, run `swarmer members add HOST`.",
        ));
    }
    let servers = join_addresses(config);
    let known: Vec<IpAddr> = servers
        .iter()
        .map(SocketAddr::ip)
        .chain(member.addresses())
        .collect();
    for host in hosts {
        let is_other = host.membership().is_some_and(|own| {
            let ids = host.cluster_id.as_ref().zip(member.cluster_id.as_ref());
            (&own.stack, &own.dc) != (&config.stack, &config.dc) || ids.is_some_and(|(a, b)| a != b)
        });
        if is_other {
            let text = format!("the host belongs to another cluster than {}", member.label);
            return Err(host.error(text, OTHER_CLUSTER));
        }
        check_swarm_is_ours(host, &known)?;
    }
    let is_server = |address: IpAddr| servers.iter().any(|server| server.ip() == address);
    let nodes = nodes(hosts, addresses, &[], |_, address| role(is_server(address)))?;
    let mut warnings = Vec::new();
    let is_new_worker = |(host, node): (&Candidate, &Node)| {
        host.facts.config.is_none() && node.role == Role::Worker
    };
    if hosts.iter().zip(&nodes).any(is_new_worker) {
        warnings.push(warning(
            format!("the cluster {name} already exists, so additional hosts join as workers"),
            "To add servers, run `swarmer members add HOST --role server`.",
        ));
    }
    let cluster = Cluster {
        stack: config.stack.to_string(),
        dc: config.dc.to_string(),
        expect: config.expect,
        servers,
        firewall: config.firewall.enabled,
        firewall_declined: config.firewall.is_declined,
        allow: config.firewall.allow.clone(),
        data_port: config.docker.data_port,
    };
    Ok(Layout {
        cluster,
        nodes,
        warnings,
    })
}

/// Plans `swarmer members add` and `swarmer join`.
pub(crate) fn add(
    hosts: &[Candidate],
    addresses: &[IpAddr],
    role: Role,
    status: &ClusterStatus,
    settings: &NetworkSettings,
) -> Result<Layout, Problem> {
    let ip = |member: &MemberSummary| member.address.parse::<IpAddr>().ok();
    let known: Vec<IpAddr> = status.members.iter().filter_map(ip).collect();
    let mut others: Vec<&MemberSummary> = status.members.iter().collect();
    for (host, address) in hosts.iter().zip(addresses) {
        let member = status
            .members
            .iter()
            .find(|member| ip(member) == Some(*address));
        check_may_join(host, member, role, status)?;
        check_swarm_is_ours(host, &known)?;
        if !is_public(*address) && known.iter().copied().all(is_public) && host.address.is_none() {
            return Err(host.error(
                format!("the cluster uses public addresses, but this host would use the private address {address}"),
                format!("Nodes cannot reach each other through NAT. If the other nodes have a route to it, add --address {address}."),
            ));
        }
        others.retain(|other| ip(other) != Some(*address));
    }
    let taken: Vec<&str> = others.iter().map(|other| other.name.as_str()).collect();
    let nodes = nodes(hosts, addresses, &taken, |_, _| role)?;
    let mut expect = status.expect.unwrap_or(1);
    let mut warnings = Vec::new();
    if role == Role::Server {
        let others = others.into_iter().filter(|other| other.is_server());
        let count = others
            .filter(|other| other.status == MemberStatus::Alive)
            .count()
            + hosts.len();
        // A server without a vote never becomes a Swarm manager, and the cluster would not be healthy.
        let voters = u32::try_from(count).unwrap_or(u32::MAX);
        if voters > MAX_EXPECT {
            let text = format!("a cluster can have at most {MAX_EXPECT} servers");
            return Err(error(text, "Add the hosts as workers."));
        }
        expect = expect.max(voters);
        warnings.extend(tolerance(count));
    }
    let cluster = Cluster {
        stack: status.stack.clone(),
        dc: status.dc.clone(),
        expect,
        servers: status
            .servers()
            .filter_map(|server| server.address_of(|ports| ports.rpc))
            .collect(),
        firewall: settings.firewall,
        firewall_declined: settings.firewall_declined,
        allow: settings.allow.clone(),
        data_port: settings.data_port.unwrap_or_else(|| data_port(hosts)),
    };
    Ok(Layout {
        cluster,
        nodes,
        warnings,
    })
}

/// `member` is the cluster's node that has this host's address.
fn check_may_join(
    host: &Candidate,
    member: Option<&MemberSummary>,
    role: Role,
    status: &ClusterStatus,
) -> Result<(), Problem> {
    let Some(config) = host.membership() else {
        return member.map_or(Ok(()), |MemberSummary { name, address, .. }| {
            Err(host.error(
                format!("the cluster still has the node {name} at {address}"),
                format!(
                    "If this host replaces that node, first run `swarmer members remove {name}`."
                ),
            ))
        });
    };
    let is_ours = match &host.cluster_id {
        Some(id) => status.cluster.as_ref() == Some(id),
        None => member.is_some(),
    };
    if !is_ours {
        let text = format!(
            "the host belongs to another cluster, named {}:{}",
            config.stack, config.dc
        );
        return Err(host.error(text, OTHER_CLUSTER));
    }
    if config.role != role {
        return Err(host.error(
            format!("the host is already a {} of this cluster", config.role),
            "To change its role, run `swarmer uninstall` for it, and add it again.",
        ));
    }
    Ok(())
}

/// A member keeps its role. `role` gives the role of any other host, from its index and address.
fn nodes(
    hosts: &[Candidate],
    addresses: &[IpAddr],
    taken: &[&str],
    role: impl Fn(usize, IpAddr) -> Role,
) -> Result<Vec<Node>, Problem> {
    let names = candidate::names(hosts, taken)?;
    let all = hosts.iter().zip(addresses).zip(names).enumerate();
    let nodes = all.map(|(index, ((host, address), name))| {
        let entered_here = host
            .facts
            .config
            .as_deref()
            .is_some_and(node_config::has_own_swarm);
        Node {
            name,
            role: host
                .membership()
                .map_or_else(|| role(index, *address), |config| config.role),
            address: *address,
            is_adopted: host.swarm().is_some() && !entered_here,
        }
    });
    Ok(nodes.collect())
}
fn tolerance(servers: usize) -> Option<Problem> {
    match servers {
        2 => Some(warning(
            "with two servers, the loss of either one stops all changes to the cluster",
            "Add a third server, or add this host as a worker.",
        )),
        ..2 => Some(warning(
            "with fewer than three servers, the cluster does not survive the loss of a server",
            "You can add servers later with `swarmer members add HOST --role server`.",
        )),
        _ if servers.is_multiple_of(2) => Some(warning(
            format!(
                "{servers} servers tolerate no more failures than {}",
                servers - 1
            ),
            "Use an odd number of servers.",
        )),
        _ => None,
    }
}

fn managers_of(host: &Candidate) -> Vec<IpAddr> {
    let managers = host.swarm().into_iter().flat_map(|swarm| &swarm.managers);
    managers
        .filter_map(|manager| Some(manager.parse::<SocketAddr>().ok()?.ip()))
        .collect()
}

/// Docker keeps the address pool of an existing Swarm, so the site settings must not name another.
pub(crate) fn check_address_pool(hosts: &[Candidate], wanted: Ipv4Net) -> Result<(), Problem> {
    let differing = hosts.iter().find_map(|host| {
        let pools = &host.swarm()?.address_pools;
        (!pools.is_empty() && !pools.contains(&wanted.to_string())).then_some((host, pools))
    });
    differing.map_or(Ok(()), |(host, pools)| {
        Err(host.error(
            format!(
                "its Swarm has the address pool {}, which cannot change to {wanted}",
                pools.join(", ")
            ),
            "Remove `address_pool` from the site settings.",
        ))
    })
}

/// `known` has addresses of the cluster's nodes.
fn check_swarm_is_ours(host: &Candidate, known: &[IpAddr]) -> Result<(), Problem> {
    let is_ours = managers_of(host)
        .iter()
        .any(|manager| known.contains(manager));
    if host.swarm().is_none() || host.membership().is_some() || is_ours {
        return Ok(());
    }
    Err(host.error(
        "Docker is in another Swarm than the cluster's",
        "Run `docker swarm leave` on the host. That stops the Swarm's tasks there.",
    ))
}

/// Checks that the hosts are in at most one Swarm, and that all of its managers are among them.
fn existing_swarm(hosts: &[Candidate]) -> Result<Vec<Problem>, Problem> {
    let members: Vec<&Candidate> = hosts.iter().filter(|host| host.swarm().is_some()).collect();
    let is_manager = |host: &&&Candidate| host.swarm().is_some_and(|swarm| swarm.is_manager);
    let Some(first) = members.iter().find(is_manager).or(members.first()) else {
        return Ok(Vec::new());
    };
    let managers = managers_of(first);
    for host in &members {
        if let Some(swarm) = host.swarm().filter(|swarm| swarm.state != "active") {
            return Err(host.error(
                format!("Docker's Swarm is in the state \"{}\"", swarm.state),
                "Unlock or repair the Swarm, or run `docker swarm leave --force` on the host.",
            ));
        }
        if !managers_of(host)
            .iter()
            .any(|manager| managers.contains(manager))
        {
            return Err(host.error(
                format!("Docker is in another Swarm than on {}", first.label),
                "Only one Swarm can be adopted. Run `docker swarm leave --force` on the hosts of the other, which stops its services.",
            ));
        }
    }
    let is_listed = |address: &IpAddr| members.iter().any(|host| host.has_address(*address));
    if let Some(missing) = managers.iter().find(|manager| !is_listed(manager)) {
        return Err(first.error(
            format!("Docker is in a Swarm whose manager {missing} is not among the hosts"),
            "List all managers to adopt the Swarm, or run `docker swarm leave` on this host.",
        ));
    }
    let total = first.swarm().and_then(|swarm| swarm.nodes).unwrap_or(0) as usize;
    let unlisted = (total > members.len()).then(|| {
        warning(
            format!("only {} of the Swarm's {total} nodes are among the hosts; the others stay in the Swarm, but cannot use the cluster's DNS or registry", members.len()),
            "Add them later with `swarmer members add HOST`.",
        )
    });
    Ok(unlisted.into_iter().collect())
}
