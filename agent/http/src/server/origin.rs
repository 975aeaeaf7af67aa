//! Whether a client of the plain HTTP port is a program on this host or a container.

use std::net::IpAddr;

use if_addrs::IfAddr;
use ipnet::IpNet;
use swarmer_core::config::ContainerAccess;
use tokio::net::TcpStream;

use crate::base::{Caller, Via};

/// The client of a connection. `containers`: what the configuration lets them do.
pub(crate) fn caller(stream: &TcpStream, containers: ContainerAccess) -> Caller {
    Caller::plain(match (stream.peer_addr(), stream.local_addr()) {
        (Ok(client), Ok(own)) => via(client.ip(), own.ip(), container_networks, containers),
        _ => Via::Elsewhere,
    })
}

fn via(
    client: IpAddr,
    own: IpAddr,
    container_networks: impl FnOnce() -> Vec<IpNet>,
    containers: ContainerAccess,
) -> Via {
    // Programs on this host connect from the address that they connect to.
    if client.is_loopback() || client == own {
        return Via::Host;
    }
    let mut networks = container_networks().into_iter();
    match networks.any(|network| network.contains(&client)) {
        true => Via::Container(containers),
        // Any machine beside this one can send packets to the address of Docker's bridge.
        false => Via::Elsewhere,
    }
}

/// Those of Docker's bridges. Most of them are made after the agent has started.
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
        let read = ContainerAccess::Read;
        for (client, own, seen) in [
            ([127, 0, 0, 1], [127, 0, 0, 1], Via::Host),
            ([127, 0, 0, 1], [127, 77, 0, 2], Via::Host),
            ([172, 17, 0, 1], [172, 17, 0, 1], Via::Host),
            ([172, 17, 0, 5], [172, 17, 0, 1], Via::Container(read)),
            // On a network of its own, to the address of the first bridge.
            ([192, 168, 0, 5], [172, 17, 0, 1], Via::Container(read)),
            ([10, 0, 0, 9], [172, 17, 0, 1], Via::Elsewhere),
            ([10, 0, 0, 9], [127, 0, 0, 1], Via::Elsewhere),
        ] {
            let found = via(client.into(), own.into(), || networks().to_vec(), read);
            assert_eq!(found, seen, "{client:?} to {own:?}");
        }
    }
}
