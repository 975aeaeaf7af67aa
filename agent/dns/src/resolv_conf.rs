//! The DNS servers of this host, as its resolv.conf names them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use swarmer_core::config::decode_lossy;

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// The servers behind systemd-resolved's stub: systemd-resolved.service(8).
const BEHIND_STUB: &str = "/run/systemd/resolve/resolv.conf";
/// Where systemd-resolved listens itself.
pub const STUB: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 53));

/// The host's DNS servers without those in `own`. If systemd-resolved is one of them, its upstreams
/// are returned instead: the stub may be configured to send its queries to us, which would be a
/// loop.
pub fn nameservers(own: &[IpAddr]) -> Vec<SocketAddr> {
    let read = |path| decode_lossy(&std::fs::read(path).unwrap_or_default());
    behind_stub(&read(RESOLV_CONF), || read(BEHIND_STUB), own)
}

fn behind_stub(text: &str, behind: impl FnOnce() -> String, own: &[IpAddr]) -> Vec<SocketAddr> {
    let mut named = parse(text);
    if named.contains(&STUB) {
        let behind = behind();
        if !behind.is_empty() {
            named = parse(&behind);
        }
    }
    let others = named.into_iter().filter(|address| !own.contains(address));
    others.map(|address| SocketAddr::new(address, 53)).collect()
}

fn parse(text: &str) -> Vec<IpAddr> {
    text.lines()
        .filter_map(|line| line.trim().strip_prefix("nameserver"))
        .filter_map(|rest| rest.split_whitespace().next()?.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_addresses_and_nonsense_are_left_out() {
        let own: IpAddr = "10.0.0.1".parse().unwrap();
        let text = "search a\nnameserver 10.0.0.1\n nameserver 9.9.9.9 # x\nnameserver nonsense\n";
        let found = behind_stub(text, || unreachable!("no stub"), &[own]);
        assert_eq!(found, ["9.9.9.9:53".parse().unwrap()]);
    }

    #[test]
    fn systemd_resolveds_stub_is_replaced_by_the_servers_behind_it() {
        let own: IpAddr = "127.0.0.1".parse().unwrap();
        let stub = "nameserver 127.0.0.53\noptions edns0 trust-ad\n";
        let list = || "nameserver 127.0.0.1\nnameserver 10.0.2.3\n".to_owned();
        let behind: Vec<SocketAddr> = vec!["10.0.2.3:53".parse().unwrap()];
        assert_eq!(behind_stub(stub, list, &[own]), behind);
        let none = behind_stub(stub, || "nameserver 127.0.0.1".to_owned(), &[own]);
        assert!(none.is_empty(), "a loop: {none:?}");
        let stub_only = behind_stub(stub, String::new, &[own]);
        assert_eq!(stub_only, ["127.0.0.53:53".parse().unwrap()]);
    }
}
