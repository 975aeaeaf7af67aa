//! Finds out on which addresses a task listens, and which protocol it speaks there.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use rustls::ClientConnection;
use swarmer_core::proxy::site::BackendProtocol;
use swarmer_plan::proxy::{Probe, Task};
use swarmer_runtime::pki::tls::any_server_config;
use swarmer_runtime::task_network;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

/// The limit for connecting, and for the response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Docker's embedded DNS server listens at this address in every container.
const DOCKER_DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
const PLAIN_REQUEST: &[u8] =
    b"HEAD / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: swarmer-probe\r\nConnection: close\r\n\r\n";

/// Finds a process of the container. The engine's process ID is valid only if the engine shares the agent's PID
/// namespace, so it is checked against the process's control group.
pub(super) async fn process_of(task: &Task) -> Option<u64> {
    let container = task.id.clone();
    let reported = task.pid;
    let finding = tokio::task::spawn_blocking(move || {
        let belongs = |pid: &u64| {
            let groups = fs::read_to_string(format!("/proc/{pid}/cgroup"));
            groups.is_ok_and(|groups| groups.contains(&container))
        };
        reported.filter(belongs).or_else(|| {
            let entries = fs::read_dir("/proc").ok()?.flatten();
            let mut all = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            all.find(belongs)
        })
    });
    finding.await.ok()?
}

/// The listening TCP sockets in the network namespace of a process.
pub(super) async fn listeners(pid: u64) -> Option<Vec<SocketAddr>> {
    let mut found = read_table(&format!("/proc/{pid}/net/tcp")).await.ok()?;
    let ipv6 = read_table(&format!("/proc/{pid}/net/tcp6")).await;
    found.extend(ipv6.unwrap_or_default());
    found.retain(|listener| listener.ip() != DOCKER_DNS);
    found.sort_unstable();
    found.dedup();
    Some(found)
}

/// The kernel lists the listening sockets first, so the connections of a busy task are not read.
async fn read_table(path: &str) -> io::Result<Vec<SocketAddr>> {
    let mut lines = BufReader::new(tokio::fs::File::open(path).await?).lines();
    let _header = lines.next_line().await?;
    let mut found = Vec::new();
    while let Some(listener) = lines.next_line().await?.as_deref().and_then(parse_listener) {
        found.push(listener);
    }
    Ok(found)
}

fn parse_listener(line: &str) -> Option<SocketAddr> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, "0A", ..] = columns[..] else {
        return None;
    };
    let (address, port) = local.split_once(':')?;
    // The address is printed as 32-bit words in the machine's byte order.
    let bytes = hex::decode(address).ok()?;
    let words = bytes.as_chunks::<4>().0.iter();
    let bytes: Vec<u8> = words
        .flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes())
        .collect();
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Connects as the proxy does, and sends the first message of a TLS handshake. Servers of all three protocols answer
/// it recognizably, and none passes it to the application as a request.
pub(super) async fn probe(address: SocketAddr, overlay: Option<IpAddr>) -> Probe {
    let protocol = match exchange(address, overlay, &client_hello(address.ip())).await {
        Ok(response) => recognize(&response),
        Err(error) => return Probe::Failed(error.kind().to_string()),
    };
    if protocol == Some(BackendProtocol::Https) {
        // A few servers accept TLS and plain HTTP on one port. Others refuse plain HTTP, or redirect it to HTTPS.
        let plain = exchange(address, overlay, PLAIN_REQUEST).await;
        let plain = plain.unwrap_or_default();
        if plain.starts_with(b"HTTP/1.") && !matches!(plain.get(9..), Some(b"400" | [b'3', ..])) {
            return Probe::Connected(None);
        }
    }
    Probe::Connected(protocol)
}

fn client_hello(server: IpAddr) -> Vec<u8> {
    let mut hello = Vec::new();
    if let Ok(mut connection) = ClientConnection::new(any_server_config(), server.into()) {
        let _ = connection.write_tls(&mut hello);
    }
    hello
}

/// Returns the first bytes of the response, up to the end of an HTTP status code. Only connecting can fail.
async fn exchange(
    address: SocketAddr,
    overlay: Option<IpAddr>,
    message: &[u8],
) -> io::Result<Vec<u8>> {
    let connected = timeout(TIMEOUT, task_network::connect(address, overlay)).await;
    let mut stream = connected.map_err(|_| ErrorKind::TimedOut)??;
    let mut response = Vec::new();
    let exchanging = async {
        stream.write_all(message).await?;
        let mut start = stream.take("HTTP/1.1 200".len() as u64);
        start.read_to_end(&mut response).await
    };
    let _ = timeout(TIMEOUT, exchanging).await;
    Ok(response)
}

fn recognize(response: &[u8]) -> Option<BackendProtocol> {
    match response {
        // A TLS record with an alert or a handshake message.
        [0x15 | 0x16, 3, ..] => Some(BackendProtocol::Https),
        // An HTTP/2 SETTINGS frame.
        [0, _, _, 4, 0, 0, 0, 0, 0, ..] => Some(BackendProtocol::H2c),
        [b'H', b'T', b'T', b'P', b'/', ..] => Some(BackendProtocol::Http),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_listening_sockets_of_a_process_are_found() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let found = listeners(std::process::id().into()).await.unwrap();
        assert!(found.contains(&listener.local_addr().unwrap()), "{found:?}");
    }

    #[cfg(target_endian = "little")]
    #[test]
    fn an_ipv4_address_on_an_ipv6_socket_is_read_as_ipv4() {
        let line = "0: 0000000000000000FFFF00000501000A:1F90 0:0000 0A 0:0";
        assert_eq!(parse_listener(line), "10.0.1.5:8080".parse().ok());
        assert_eq!(parse_listener(&line.replace(" 0A ", " 01 ")), None);
    }

    #[tokio::test]
    async fn the_protocol_is_recognized_by_the_response_to_a_client_hello() {
        let alert = &b"\x15\x03\x03\0\x02\x02\x28"[..];
        let refusal = &b"HTTP/1.0 400 Bad"[..];
        let settings = &[0, 0, 0, 4, 0, 0, 0, 0, 0][..];
        for (to_hello, to_plain, expected) in [
            (alert, refusal, Some(BackendProtocol::Https)),
            (alert, b"HTTP/1.1 200 OK", None),
            (alert, b"HTTP/1.1 301 Moved", Some(BackendProtocol::Https)),
            (refusal, refusal, Some(BackendProtocol::Http)),
            (settings, settings, Some(BackendProtocol::H2c)),
            (b"", b"", None),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = async {
                while let Ok((mut stream, _)) = listener.accept().await {
                    let mut request = [0; 4096];
                    let _ = stream.read(&mut request).await;
                    let response = if request[0] == 0x16 {
                        to_hello
                    } else {
                        to_plain
                    };
                    let _ = stream.write_all(response).await;
                }
            };
            tokio::select! {
                found = probe(address, None) => assert_eq!(found, Probe::Connected(expected)),
                () = server => panic!("the server has stopped"),
            }
        }
    }
}
