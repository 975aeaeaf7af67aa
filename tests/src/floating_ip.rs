//! The floating IP address of a lab's servers.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use swarmer_launcher::namespaces::OWN_PROCESSES;

use crate::lab::SUBNET;
use crate::node::Node;
use crate::process::{self, Process};

/// The address is lower than that of every machine.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(SUBNET.0[0], SUBNET.0[1], SUBNET.0[2], 5);

/// Writes the node's site settings. Its agent reads them when it starts.
pub fn configure(node: &Node) -> Result<()> {
    let script = format!("echo 'floating_ip: {ADDRESS}' >/etc/swarmer/site.yaml");
    process::run(node.command("sh").args(["-c", &script])).map(drop)
}

/// Starts what `swarmer-floating-ip.service` runs. keepalived dies with the returned process, and then leaves the
/// address on the interface.
pub fn start(node: &Node, program: &Path) -> Result<Process> {
    let mut command = node.command("unshare");
    command.args(OWN_PROCESSES).args(["--mount-proc", "--"]);
    command.arg(program).arg("floating-ip");
    let name = format!("the floating IP service of {}", node.name());
    Process::spawn(&name, command, &node.folder().join("floating-ip.log"))
}

/// Whether an interface of the node's machine has the address.
pub fn is_held_by(node: &Node) -> Result<bool> {
    let arguments = ["address", "show", "to", &ADDRESS.to_string()];
    Ok(!process::run(node.command("ip").args(arguments))?.is_empty())
}
