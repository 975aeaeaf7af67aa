//! Loopback addresses of a cluster's own, so that clusters run side by side on the same ports.

use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};

/// The blocks are 127.77.0.0/24 to 127.77.255.0/24.
const BLOCKS: u32 = 256;
/// A block is claimed by binding its last address on a port that no agent uses.
const CLAIM_HOST: u8 = 254;
const CLAIM_PORT: u16 = 64_999;
/// Whoever listens on 0.0.0.0 has a port on every address: then others are tried.
const SHIFTS: [u16; 3] = [0, 10_000, 20_000];
/// The second byte of the blocks that [`Block::claim`] picks from, and of the fixed one.
const PICKED: u8 = 77;
const FIXED: u8 = 78;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    pub rpc: u16,
    pub http: u16,
    pub https: u16,
    pub dns: u16,
    pub registry: u16,
}

impl Ports {
    /// The agent's defaults.
    pub const DEFAULT: Self = Self {
        rpc: 8300,
        http: 8500,
        https: 8501,
        dns: 53,
        registry: 5000,
    };

    /// The defaults, with Consul's port for DNS since 53 needs root; all moved by `shift`.
    fn unprivileged(shift: u16) -> Self {
        Self {
            rpc: Self::DEFAULT.rpc + shift,
            http: Self::DEFAULT.http + shift,
            https: Self::DEFAULT.https + shift,
            dns: 8600 + shift,
            registry: Self::DEFAULT.registry + shift,
        }
    }
}

/// A /24 of loopback. While it is held, no other process claims it; after that the ports that are
/// in use protect it.
#[derive(Debug)]
pub struct Block {
    second: u8,
    third: u8,
    ports: Ports,
    _claim: UdpSocket,
}

impl Block {
    /// Claims the first block from number `start` on where `nodes` nodes find their ports free.
    ///
    /// # Errors
    /// What the system said of the last block, if there is none.
    pub fn claim(start: u32, nodes: u8) -> io::Result<Self> {
        let mut last = io::Error::from(io::ErrorKind::AddrInUse);
        for shift in SHIFTS {
            for turn in 0..BLOCKS {
                let [.., third] = start.wrapping_add(turn).to_be_bytes();
                match Self::try_claim(PICKED, third, nodes, Ports::unprivileged(shift)) {
                    Ok(block) => return Ok(block),
                    Err(error) => last = error,
                }
            }
        }
        Err(last)
    }

    /// Claims 127.78.0.0/24, always with the same ports: for a cluster whose stored data names them.
    ///
    /// # Errors
    /// If it is in use.
    pub fn claim_fixed(nodes: u8) -> io::Result<Self> {
        Self::try_claim(FIXED, 0, nodes, Ports::unprivileged(SHIFTS[1]))
    }

    fn try_claim(second: u8, third: u8, nodes: u8, ports: Ports) -> io::Result<Self> {
        let claim = UdpSocket::bind((Ipv4Addr::new(127, second, third, CLAIM_HOST), CLAIM_PORT))?;
        let block = Self {
            second,
            third,
            ports,
            _claim: claim,
        };
        for node in 1..=nodes {
            let address = block.address(node);
            for port in [
                ports.rpc,
                ports.http,
                ports.https,
                ports.dns,
                ports.registry,
            ] {
                TcpListener::bind((address, port))?;
            }
            UdpSocket::bind((address, ports.dns))?;
        }
        Ok(block)
    }

    /// The address of node number `node`, from 1 to 253.
    pub fn address(&self, node: u8) -> IpAddr {
        Ipv4Addr::new(127, self.second, self.third, node).into()
    }

    /// The ports of each of its nodes.
    pub fn ports(&self) -> Ports {
        self.ports
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_never_share_an_address() {
        let one = Block::claim(7, 3).unwrap();
        let two = Block::claim(7, 3).unwrap();
        assert_ne!(one.address(1), two.address(1));
    }

    #[test]
    fn a_block_with_a_port_in_use_is_passed_over() {
        let first = Block::claim(100, 3).unwrap();
        let address = first.address(2);
        let port = first.ports().http;
        drop(first);
        let _running = TcpListener::bind((address, port)).unwrap();
        let second = Block::claim(100, 3).unwrap();
        assert_ne!(second.address(2), address);
    }
}
