//! The members-only firewall, as seen from other machines of the site.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use harness::systemd::{BootedMachine, OPERATOR_ADDRESS, Site};

use super::eventually;

const MEMBERS_ONLY_TCP: [u16; 4] = [53, 2377, 7946, 8303];
const MEMBERS_ONLY_UDP: [u16; 3] = [53, 4789, 7946];
/// SSH, the proxy, and the ports that authenticate their clients.
const PUBLIC_TCP: [u16; 7] = [22, 80, 443, 2376, 5000, 8300, 8501];
/// No rule applies to this port, so a datagram to it shows that the others were sent.
const OTHER_UDP: u16 = 9;

fn words(ports: &[u16]) -> String {
    let words: Vec<String> = ports.iter().map(u16::to_string).collect();
    words.join(" ")
}

fn numbers(text: &str) -> Vec<u16> {
    let parts = text.split(|character: char| !character.is_ascii_digit());
    let mut numbers: Vec<u16> = parts.filter_map(|part| part.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The ports among `ports` to which a client, which `run` runs shell commands on, can connect.
fn open_ports(
    run: impl Fn(&str) -> Result<String>,
    server: Ipv4Addr,
    ports: &[u16],
) -> Result<Vec<u16>> {
    let printed = run(&format!(
        "for port in {}; do
             socat -u /dev/null TCP:{server}:$port,connect-timeout=1 2>/dev/null && echo $port &
         done; wait",
        words(ports)
    ))?;
    Ok(numbers(&printed))
}

/// The members-only ports have listeners, so only the firewall keeps others out.
pub(crate) fn member_reaches(member: &BootedMachine, server: &BootedMachine) -> Result<()> {
    reaches(member, server, &MEMBERS_ONLY_TCP)
}

/// `init` opens DNS in ufw only to the host's own containers, since no member needs another member's DNS.
pub(crate) fn member_reaches_through_ufw(
    member: &BootedMachine,
    server: &BootedMachine,
) -> Result<()> {
    reaches(member, server, &[2377, 7946, 8303])
}

fn reaches(member: &BootedMachine, server: &BootedMachine, ports: &[u16]) -> Result<()> {
    let fact = format!("{} reaches {}", member.name(), server.name());
    eventually(&fact, || {
        let open = open_ports(|line| member.run(line), server.address(), ports)?;
        ensure!(open == ports, "only {open:?} are open");
        Ok(())
    })
}

pub(crate) fn other_host_is_kept_out(other: &BootedMachine, server: &BootedMachine) -> Result<()> {
    let fact = format!("{} keeps {} out", server.name(), other.name());
    let ports = [&MEMBERS_ONLY_TCP[..], &[8300]].concat();
    eventually(&fact, || {
        let open = open_ports(|line| other.run(line), server.address(), &ports)?;
        ensure!(open == [8300], "{open:?} are open");
        Ok(())
    })
}

/// The operator's machine is no member. An open members-only port fails the test at once.
pub(crate) fn operator_reaches_only_public_ports(
    site: &Site,
    server: &BootedMachine,
) -> Result<()> {
    let ports = [&MEMBERS_ONLY_TCP[..], &PUBLIC_TCP, &[8500]].concat();
    let fact = format!("the public ports of {} answer", server.name());
    let open = eventually(&fact, || {
        let open = open_ports(|line| site.run(line), server.address(), &ports)?;
        let is_too_open = open.iter().any(|port| !PUBLIC_TCP.contains(port));
        ensure!(is_too_open || open == PUBLIC_TCP, "only {open:?} are open");
        Ok(open)
    })?;
    ensure!(open == PUBLIC_TCP, "{} has {open:?} open", server.name());
    Ok(())
}

/// Gossip and VXLAN do not answer a stray datagram, so a table behind all others records what is let through.
pub(crate) fn operators_datagrams_are_dropped(site: &Site, server: &BootedMachine) -> Result<()> {
    server.run(&format!(
        "nft 'table inet observer {{ set seen {{ type inet_service; flags dynamic; }}; \
         chain input {{ type filter hook input priority 1000; \
         ip saddr {OPERATOR_ADDRESS} add @seen {{ udp dport }}; }}; }}'"
    ))?;
    site.run(&format!(
        "for port in {} {OTHER_UDP}; do echo | socat -u - UDP-SENDTO:{}:$port; done",
        words(&MEMBERS_ONLY_UDP),
        server.address()
    ))?;
    let list = format!("nft -n list set inet observer seen | grep 'elements.* {OTHER_UDP}[ ,]'");
    let seen = numbers(&server.eventually("the last datagram has arrived", &list)?);
    ensure!(seen == [OTHER_UDP], "{} accepts {seen:?}", server.name());
    server.run("nft delete table inet observer").map(drop)
}
