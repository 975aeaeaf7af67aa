//! The network-config, version 2.
//! <https://cloudinit.readthedocs.io/en/latest/reference/network-config-format-v2.html>

use std::fmt::Write as _;

use crate::config::{Machine, Servers};

/// The first interface. Vagrant uses it to reach a machine that has two interfaces.
const FIRST: &str = "eth0";

pub(super) fn render(servers: &Servers, machine: &Machine) -> String {
    let mut text = "version: 2\nethernets:\n".to_owned();
    let interface = &servers.interface;
    // With other naming schemes the first interface's name is unknown; the image uses DHCP on it.
    if interface.starts_with("eth") && interface != FIRST {
        let _ = writeln!(text, "  {FIRST}:\n    dhcp4: true");
    }
    let Some(address) = machine.ip else {
        let _ = writeln!(text, "  {interface}:\n    dhcp4: true");
        return text;
    };
    let prefix = servers.admin_network.prefix_len();
    let _ = writeln!(
        text,
        "  {interface}:\n    dhcp4: false\n    addresses: [{address}/{prefix}]"
    );
    if let Some(gateway) = servers.gateway {
        let _ = writeln!(
            text,
            "    routes:\n      - to: 0.0.0.0/0\n        via: {gateway}"
        );
    }
    if !servers.nameservers.is_empty() {
        let addresses = servers
            .nameservers
            .iter()
            .map(|address| format!("\"{address}\""));
        let addresses: Vec<String> = addresses.collect();
        let _ = writeln!(
            text,
            "    nameservers:\n      addresses: [{}]",
            addresses.join(", ")
        );
    }
    text
}
