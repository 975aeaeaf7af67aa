//! IP addresses and networks in labels and constraints.

use ipnet::IpNet;

/// Parses a network or a single IP address.
pub fn network(text: &str) -> Result<IpNet, String> {
    let address = || text.parse::<std::net::IpAddr>().map(IpNet::from);
    let network = text.parse().or_else(|_| address());
    network
        .map_err(|_| format!("{text:?} is not an IP address or a network such as 203.0.113.0/24"))
}
