//! The switch that connects the machines: a bridge in a network namespace of its own.

use std::net::Ipv4Addr;

/// The /24 network of a switch, given by its first three bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet(pub [u8; 3]);

impl Subnet {
    pub fn address(self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.0;
        Ipv4Addr::new(a, b, c, host)
    }

    /// The address of the switch, which is the machines' default gateway.
    pub fn gateway(self) -> Ipv4Addr {
        self.address(1)
    }

    /// The address of a machine. Machines are numbered from 1.
    pub fn machine(self, number: u8) -> Ipv4Addr {
        self.address(10 + number)
    }
}

/// The script that sets up a switch in new namespaces.
pub fn setup(subnet: Subnet) -> String {
    format!(
        "set -e
mount -t tmpfs -o mode=755 run /run
ip link set lo up
ip link add br0 type bridge
ip addr add {}/24 dev br0
ip link set br0 up
",
        subnet.gateway()
    )
}

/// The script that connects a new `port` of the switch to a new `interface` in the network namespace of the process
/// `pid`. It runs on the switch.
pub fn plug(port: &str, interface: &str, pid: u32) -> String {
    format!(
        "set -e
ip link add {port} type veth peer name {interface} netns {pid}
ip link set {port} master br0 up
"
    )
}
