//! The TCP ports of a node.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use socket2::SockRef;
use swarmer_cluster::local_node::LocalNode;
use swarmer_core::config::Config;
use tokio::net::{TcpListener, TcpSocket};

use super::error::AgentError;

pub(super) struct Listeners {
    pub(super) rpc: TcpListener,
    /// Plain HTTP.
    pub(super) http: Vec<TcpListener>,
    pub(super) member: MemberListeners,
}

/// These ports are bound from the start, but served only once the node is a member.
pub(super) struct MemberListeners {
    pub(super) https: TcpListener,
    pub(super) registry: Option<TcpListener>,
    pub(super) docker: Option<TcpListener>,
}

pub(super) async fn bind(
    config: &Config,
    node: &LocalNode,
    bridges: &[IpAddr],
) -> Result<Listeners, AgentError> {
    let listen = async |what: &'static str, ip: IpAddr, port: u16| {
        let address = SocketAddr::new(ip, port);
        TcpListener::bind(address)
            .await
            .map_err(|source| AgentError::Bind {
                address,
                what,
                source,
            })
    };
    let address = node.address;
    let ports = node.ports;
    let mut http = Vec::new();
    // Plain HTTP stays on the host: it uses loopback, or the admin address if that is a loopback address.
    let plain = if address.is_loopback() {
        address
    } else {
        Ipv4Addr::LOCALHOST.into()
    };
    http.push(listen("HTTP", plain, ports.http).await?);
    for bridge in bridges {
        let address = SocketAddr::new(*bridge, ports.http);
        http.push(bind_in_advance(address).map_err(|source| AgentError::Bind {
            address,
            what: "HTTP on Docker's bridge",
            source,
        })?);
    }
    let registry = if config.registry.enabled {
        Some(listen("the registry", address, ports.registry).await?)
    } else {
        None
    };
    let docker = if config.docker.enabled {
        Some(listen("the Docker Engine", address, ports.docker).await?)
    } else {
        None
    };
    Ok(Listeners {
        rpc: listen("RPC", address, ports.rpc).await?,
        http,
        member: MemberListeners {
            https: listen("HTTPS", address, ports.https).await?,
            registry,
            docker,
        },
    })
}

/// Listens on an IPv4 address that the host may not have yet.
fn bind_in_advance(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    SockRef::from(&socket).set_freebind_v4(true)?;
    socket.bind(address)?;
    socket.listen(1024)
}
