//! `swarmer host esp`: tests this host's kernel for ESP, and exchanges ESP packets with other hosts.
//!
//! The packets use a raw socket, and the kernel is tested in a temporary network namespace, so nothing is left behind.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use swarmer_plan::network::esp::{EspReport, EspRequest, Exchange};
use swarmer_runtime::task::clock;

const ESP: i32 = 50;
const RESEND: Duration = Duration::from_millis(100);
/// A host that has its result keeps sending for this many rounds, because the others need its confirmations.
const FINAL_ROUNDS: u32 = 3;
/// A security association with Docker's mode and cipher. Its key protects nothing.
const ADD_STATE: &str = "ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 0x100 mode transport \
    aead rfc4106(gcm(aes)) 0x0101010101010101010101010101010101010101 64";

/// Blocks until ESP has passed between this host and all others, or until the request's time is over.
pub(crate) fn probe(request: &EspRequest) -> EspReport {
    let mut exchange = Exchange::new(request);
    // A host whose kernel lacks ESP takes part too, so that the others do not wait for it.
    let exchanged = run(&mut exchange, request).map_err(|error| {
        format!(
            "the test could not send packets from {}: {error}",
            request.address
        )
    });
    EspReport {
        address: request.address,
        failure: exchanged.and_then(|()| check_kernel()).err(),
        heard: exchange.heard(),
    }
}

fn check_kernel() -> Result<(), String> {
    let mut command = Command::new("unshare");
    command.arg("--net").args(ADD_STATE.split_whitespace());
    let output = command
        .output()
        .map_err(|error| format!("the test could not run unshare: {error}"))?;
    let message = String::from_utf8_lossy(&output.stderr);
    let message = message
        .trim()
        .trim_start_matches("Error: ")
        .trim_end_matches('.');
    if output.status.success() {
        Ok(())
    } else if message.starts_with("unshare") {
        Err(format!("the test needs root and iproute2 ({message})"))
    } else {
        Err(format!("its kernel lacks ESP with AES-GCM ({message})"))
    }
}

fn run(exchange: &mut Exchange, request: &EspRequest) -> io::Result<()> {
    if exchange.is_complete() {
        return Ok(());
    }
    let own = SocketAddr::new(request.address, 0);
    let socket = Socket::new(
        Domain::for_address(own),
        Type::RAW,
        Some(Protocol::from(ESP)),
    )?;
    socket.bind(&own.into())?;
    socket.set_read_timeout(Some(RESEND))?;
    // Only `UdpSocket` offers `recv_from` with an initialized buffer. It works on any datagram socket.
    let socket = UdpSocket::from(socket);
    let begun = clock::now();
    let limit = Duration::from_secs(request.seconds);
    let mut final_rounds = 0;
    let mut packet = [0; 128];
    while final_rounds < FINAL_ROUNDS && clock::now().duration_since(begun) < limit {
        final_rounds += u32::from(exchange.is_complete());
        for (peer, packet) in exchange.packets() {
            // A missing route or a local firewall rule shows in the result as a host that was not heard.
            let _ = socket.send_to(&packet, SocketAddr::new(peer, 0));
        }
        let next_round = clock::now() + RESEND;
        while clock::now() < next_round {
            if let Ok((length, from)) = socket.recv_from(&mut packet) {
                exchange.receive(from.ip(), packet.get(..length).unwrap_or_default());
            }
        }
    }
    Ok(())
}
