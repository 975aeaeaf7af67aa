//! Finds the networks that are in use around this host. The Swarm's networks must not overlap them, because a
//! container cannot reach a real host whose address is in one of the container's own networks.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::{IpNet, Ipv4Net};
use procfs::net::RouteEntry;
use swarmer_cluster::store::report::Report;
use swarmer_core::config::{AdminNetwork, Docker};
use swarmer_plan::facts;
use swarmer_plan::swarm::{Networks, free_pool, hiding};
use swarmer_runtime::site::of_this_host;
use swarmer_runtime::task::Shutdown;

use crate::docker::LocalEngine;

/// Routes and networks rarely change.
const INTERVAL: Duration = Duration::from_secs(60);

/// Returns the network settings for a Swarm that this host creates. `members` are the addresses of the cluster's
/// nodes, which may be in subnets that this host reaches only by its default route.
pub fn networks(docker: &Docker, admin: &AdminNetwork, members: &[IpAddr]) -> Networks {
    let mut in_use = in_use(admin);
    in_use.extend(members.iter().filter_map(|address| match address {
        IpAddr::V4(address) => Some(Ipv4Net::from(*address)),
        IpAddr::V6(_) => None,
    }));
    let of_site = of_this_host().ok().and_then(|site| site.address_pool);
    Networks {
        pool: docker
            .address_pool
            .or(of_site)
            .or_else(|| free_pool(&in_use)),
        data_port: docker.data_port,
    }
}

/// Reports which of the Swarm's networks hide real ones, as far as this server's engine manages it.
pub async fn report_hidden(
    engine: Arc<LocalEngine>,
    admin: AdminNetwork,
    report: Arc<Report>,
    shutdown: Shutdown,
) {
    loop {
        if let Ok(networks) = engine.swarm_networks().await {
            let hiding = hiding(&networks, &in_use(&admin)).into_iter();
            let hiding = hiding.map(|(name, subnet)| format!("{name}={subnet}"));
            report.set(facts::SWARM_HIDES, Vec::from_iter(hiding));
        }
        tokio::select! {
            () = shutdown.begun() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}

fn in_use(admin: &AdminNetwork) -> Vec<Ipv4Net> {
    let mut in_use = routes(&procfs::net::route().unwrap_or_default());
    if let AdminNetwork::Cidr(IpNet::V4(admin)) = admin {
        in_use.push(*admin);
    }
    in_use
}

/// Returns the networks in the kernel's routing table, except the default route.
fn routes(table: &[RouteEntry]) -> Vec<Ipv4Net> {
    let networks = table
        .iter()
        .filter_map(|route| Ipv4Net::with_netmask(route.destination, route.mask).ok());
    networks.filter(|to| to.prefix_len() > 0).collect()
}

#[cfg(test)]
mod tests {
    use procfs::FromRead;
    use procfs::net::RouteEntries;

    use super::*;

    #[cfg(target_endian = "little")]
    #[test]
    fn the_kernel_s_table_of_routes_is_read() {
        let table = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
            eth0\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
            eth0\t0002000A\t00000000\t0001\t0\t0\t100\t00FFFFFF\t0\t0\t0\n\
            docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
        let table = RouteEntries::from_read(table.as_bytes()).unwrap();
        let found: Vec<String> = routes(&table.0).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.2.0/24", "172.17.0.0/16"]);
    }
}
