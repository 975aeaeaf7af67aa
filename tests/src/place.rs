//! Where a node runs: on this machine's loopback, or on a machine of a lab.

use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use swarmer_launcher::Block;

use crate::lab::Machine;
use crate::process::child_command;
use crate::wait;

/// On a cut link a connection attempt would otherwise take minutes.
const CONNECT: Duration = Duration::from_secs(2);
/// As long as a test takes on a busy machine.
const FREE_WITHIN: Duration = Duration::from_secs(300);

/// Claims loopback addresses for `nodes` nodes.
pub fn loopback(nodes: u8) -> Result<Block> {
    // Test processes begin at different blocks, and do not soon use one again.
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let start = std::process::id().wrapping_mul(16).wrapping_add(count);
    Block::claim(start, nodes).context("claim a block of loopback addresses")
}

/// Claims the fixed addresses, which only one cluster at a time can have; waits for them.
pub fn fixed(nodes: u8) -> Result<Block> {
    wait::until("the fixed addresses are free", FREE_WITHIN, || {
        Ok(Block::claim_fixed(nodes)?)
    })
}

/// Where a node runs, and where its clients connect from.
#[derive(Clone, Debug)]
pub enum Place {
    /// This machine; each node has its own loopback address.
    Loopback,
    /// A lab's machine: its own network, `/etc`, `/run`, `/var/lib` and host name.
    Machine(Arc<Machine>),
}

impl Place {
    /// A command that runs there, and dies with the test.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        match self {
            Self::Loopback => child_command(program),
            Self::Machine(machine) => machine.command(program),
        }
    }

    /// The same for an agent. In a lab it may do no more than on a real node.
    pub fn agent(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        match self {
            Self::Loopback => Ok(child_command(program)),
            Self::Machine(machine) => machine.confined(program),
        }
    }

    /// A TCP connection from there.
    pub fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        self.inside(|| TcpStream::connect_timeout(&to, CONNECT))
    }

    /// A UDP socket there, connected to `to`.
    pub fn udp(&self, to: SocketAddr) -> io::Result<UdpSocket> {
        self.inside(|| {
            let any = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
            let socket = UdpSocket::bind((any, 0))?;
            socket.connect(to)?;
            Ok(socket)
        })
    }

    /// Runs `act` in that place's network namespace. A socket stays in the namespace where it was made.
    fn inside<T: Send>(&self, act: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        match self {
            Self::Loopback => act(),
            Self::Machine(machine) => machine.inside(act),
        }
    }
}
