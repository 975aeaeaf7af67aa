//! The observations of the node checks. A probe that cannot be carried out finds no problem.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use socket2::SockRef;
use swarmer_core::model::any_address_for;
use swarmer_plan::node_checks::Rules;
use swarmer_runtime::subprocess;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Long enough for two retransmissions of a SYN.
const TIMEOUT: Duration = Duration::from_secs(4);
const IPTABLES_TIMEOUT: Duration = Duration::from_secs(20);

/// Resolves `name` with the host's resolver, as the Docker Engine does for a pull.
pub(super) async fn host_resolves(name: &str) -> bool {
    let name = name.to_owned();
    let (result, received) = oneshot::channel();
    // The lookup cannot be cancelled, and the runtime would wait for one of its own threads when the agent stops.
    let _ = std::thread::Builder::new().spawn(move || {
        let _ = result.send((name.as_str(), 0).to_socket_addrs().is_ok());
    });
    received.await.unwrap_or(true)
}

/// Whether the DNS server at `server` has an address for `name`.
pub async fn server_resolves(server: SocketAddr, name: &str) -> bool {
    for kind in [RecordType::A, RecordType::AAAA] {
        match timeout(TIMEOUT, ask(server, name, kind)).await {
            Ok(Ok(answer)) if answer.answers.is_empty() => {}
            Ok(Ok(_)) => return true,
            _ => return false,
        }
    }
    false
}

async fn ask(server: SocketAddr, name: &str, kind: RecordType) -> io::Result<Message> {
    let name = Name::from_ascii(format!("{name}.")).map_err(io::Error::other)?;
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let socket = UdpSocket::bind(any_address_for(server)).await?;
    socket.connect(server).await?;
    socket
        .send(&query.to_vec().map_err(io::Error::other)?)
        .await?;
    let mut answer = vec![0; 512];
    let length = socket.recv(&mut answer).await?;
    answer.truncate(length);
    Message::from_vec(&answer).map_err(io::Error::other)
}

/// Whether the host at `target` accepts or refuses a TCP connection. Its kernel answers even if the host is busy.
pub(super) async fn port_answers(own: IpAddr, target: SocketAddr) -> bool {
    let Ok(socket) = half_open_socket(own) else {
        return true;
    };
    match timeout(TIMEOUT, socket.connect(target)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => !matches!(
            error.kind(),
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::TimedOut
        ),
        Err(_) => false,
    }
}

/// A socket that delays the last ACK of the handshake and closes with a reset, as HAProxy's checks do. The peer's
/// engine never sees the connection, so it logs no error about it.
fn half_open_socket(own: IpAddr) -> io::Result<TcpSocket> {
    let socket = match own {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(own, 0))?;
    let options = SockRef::from(&socket);
    options.set_linger(Some(Duration::ZERO))?;
    #[cfg(target_os = "linux")]
    options.set_tcp_quickack(false)?;
    Ok(socket)
}

/// The host's IPv4 filter rules. They are empty if iptables is missing, or is the legacy variant, which needs a
/// capability that the agent does not have.
pub(super) async fn firewall_rules() -> Rules {
    match subprocess::output(Command::new("iptables").arg("-S"), IPTABLES_TIMEOUT).await {
        Ok(output) if output.status.success() => {
            Rules::parse(&String::from_utf8_lossy(&output.stdout))
        }
        _ => Rules::default(),
    }
}

pub(super) fn is_udp_port_bound(port: u16) -> bool {
    let sockets = procfs::net::udp().unwrap_or_default();
    sockets
        .iter()
        .any(|socket| socket.local_address.port() == port)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_is_answered_but_never_reaches_the_listening_program() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let target = listener.local_addr().unwrap();
        // A busy machine may be too late with the reset for one probe.
        let mut is_unseen = false;
        for _ in 0..5 {
            assert!(port_answers(target.ip(), target).await);
            is_unseen |= listener.accept().is_err();
        }
        assert!(is_unseen);
        drop(listener);
        assert!(
            port_answers(target.ip(), target).await,
            "a refusal is an answer"
        );
    }

    #[test]
    fn a_bound_udp_port_is_found() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(is_udp_port_bound(socket.local_addr().unwrap().port()));
        assert!(!is_udp_port_bound(0));
    }
}
