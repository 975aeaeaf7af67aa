//! Tests which ports are reachable between hosts before anything is installed. `listen` answers
//! each probe with the source address that it saw, which shows address translation.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::facts::Port;
use swarmer_cli::hosts::protocol::{Listen, Listening, Probe, Reach};
use swarmer_core::model::any_address_for;

use super::report;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const UDP_ATTEMPTS: usize = 6;
const ANSWER_PREFIX: &str = "swarmer ";
/// A UDP probe is longer than its answer, so that `listen` cannot amplify traffic.
const DATAGRAM: [u8; 64] = [b'?'; 64];

pub(super) fn listen(request: &Listen) -> Result<(), Failure> {
    let mut listening = Listening::default();
    for port in &request.ports {
        match serve(request.address, *port) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => listening.in_use.push(*port),
            Err(error) => {
                let place = format!("port {port} of {}", request.address);
                return Err(Failure::file("listen on", place, error));
            }
        }
    }
    report::line(&listening)?;
    let (sender, closed) = mpsc::channel();
    thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = sender.send(());
    });
    let _ = closed.recv_timeout(Duration::from_secs(request.seconds));
    Ok(())
}

/// Answers probes in a thread until the process ends, and returns the port's number.
fn serve(address: IpAddr, port: Port) -> io::Result<u16> {
    let answer = |from: SocketAddr| format!("{ANSWER_PREFIX}{}", from.ip());
    let bound = match port {
        Port::Tcp(number) => {
            let listener = TcpListener::bind((address, number))?;
            let bound = listener.local_addr()?;
            thread::spawn(move || {
                while let Ok((mut stream, from)) = listener.accept() {
                    let _ = stream.write_all(answer(from).as_bytes());
                }
            });
            bound
        }
        Port::Udp(number) => {
            let socket = UdpSocket::bind((address, number))?;
            let bound = socket.local_addr()?;
            thread::spawn(move || {
                let mut datagram = [0; DATAGRAM.len()];
                while let Ok((length, from)) = socket.recv_from(&mut datagram) {
                    if length == DATAGRAM.len() && datagram == DATAGRAM {
                        let _ = socket.send_to(answer(from).as_bytes(), from);
                    }
                }
            });
            bound
        }
    };
    Ok(bound.port())
}

pub(super) fn probe(request: &Probe) -> Vec<Reach> {
    thread::scope(|scope| {
        let targets = request.targets.iter();
        let probes = targets.map(|(address, port)| scope.spawn(move || reach(*address, *port)));
        let probes: Vec<_> = probes.collect();
        let ended = |_| Reach::Failed("the probe ended unexpectedly".to_owned());
        let results = probes.into_iter().map(|probe| probe.join());
        results.map(|result| result.unwrap_or_else(ended)).collect()
    })
}

fn reach(address: IpAddr, port: Port) -> Reach {
    let answer = match port {
        Port::Tcp(number) => over_tcp(SocketAddr::new(address, number)),
        Port::Udp(number) => over_udp(SocketAddr::new(address, number)),
    };
    match answer {
        Ok(answer) => {
            let answer = String::from_utf8_lossy(&answer);
            let source = answer.strip_prefix(ANSWER_PREFIX);
            Reach::Open {
                seen_as: source.and_then(|source| source.parse().ok()),
            }
        }
        Err(error) => match error.kind() {
            ErrorKind::ConnectionRefused => Reach::Refused,
            ErrorKind::TimedOut | ErrorKind::WouldBlock => Reach::TimedOut,
            _ => Reach::Failed(error.to_string()),
        },
    }
}

fn over_tcp(target: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&target, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    let mut answer = vec![0; DATAGRAM.len()];
    // A running agent or engine accepts the connection, but sends nothing.
    let length = stream.read(&mut answer).unwrap_or_default();
    answer.truncate(length);
    Ok(answer)
}

fn over_udp(target: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind(any_address_for(target))?;
    socket.connect(target)?;
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    let mut answer = vec![0; DATAGRAM.len()];
    for _ in 0..UDP_ATTEMPTS {
        socket.send(&DATAGRAM)?;
        match socket.recv(&mut answer) {
            Ok(length) => {
                answer.truncate(length);
                return Ok(answer);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Err(ErrorKind::TimedOut.into())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_probe_learns_its_source_address() {
        let local = IpAddr::from(Ipv4Addr::LOCALHOST);
        let tcp = Port::Tcp(serve(local, Port::Tcp(0)).unwrap());
        let udp = Port::Udp(serve(local, Port::Udp(0)).unwrap());
        let targets = vec![(local, tcp), (local, udp)];
        let open = Reach::Open {
            seen_as: Some(local),
        };
        assert_eq!(probe(&Probe { targets }), [open.clone(), open]);
        assert_eq!(serve(local, tcp).unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}
