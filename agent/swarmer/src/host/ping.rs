//! Sends small and full-size ICMP echo requests to other containers on an overlay network.

use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use swarmer_cli::hosts::protocol::Crossing;
use swarmer_runtime::task::clock;

/// The engines need a few seconds to tell each other where the containers are.
const LIMIT: Duration = Duration::from_secs(30);
const RESEND: Duration = Duration::from_millis(250);
const IP_HEADER: usize = 20;
const SMALL: usize = 64;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;

/// Returns a result for each address.
pub(super) fn all(others: &[Ipv4Addr]) -> io::Result<Vec<Crossing>> {
    let mut results = vec![Crossing::None; others.len()];
    let Some(first) = others.first() else {
        return Ok(results);
    };
    let route = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    route.connect((*first, 9))?;
    let full = rustix::net::sockopt::ip_mtu(&route)? as usize;
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?;
    socket.set_read_timeout(Some(RESEND))?;
    // Only `UdpSocket` offers `recv_from` with an initialized buffer. It works on any datagram socket.
    let socket = UdpSocket::from(socket);
    let mut packet = vec![0; full];
    let begun = clock::now();
    let is_open = |result: &Crossing| *result != Crossing::FullSize;
    while results.iter().any(is_open) && clock::now() - begun < LIMIT {
        for (address, _) in others
            .iter()
            .zip(&results)
            .filter(|(_, result)| is_open(result))
        {
            for size in [SMALL, full] {
                // An error shows in the result as a missing reply.
                let _ = socket.send_to(&echo_request(size), (*address, 0));
            }
        }
        let next_round = clock::now() + RESEND;
        while clock::now() < next_round {
            let Ok((length, from)) = socket.recv_from(&mut packet) else {
                continue;
            };
            let mut known = others.iter().zip(&mut results);
            let result = known.find(|(address, _)| IpAddr::V4(**address) == from.ip());
            if let Some((_, result)) = result
                && packet.get(IP_HEADER) == Some(&ECHO_REPLY)
            {
                *result = (*result).max(if length < full {
                    Crossing::OnlySmall
                } else {
                    Crossing::FullSize
                });
            }
        }
    }
    Ok(results)
}

/// `size` includes the IP header. All other bytes are zero, so the checksum is the complement of the type.
fn echo_request(size: usize) -> Vec<u8> {
    let mut packet = vec![ECHO_REQUEST, 0, !ECHO_REQUEST, 0xff];
    packet.resize(size.saturating_sub(IP_HEADER), 0);
    packet
}
