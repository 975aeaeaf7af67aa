//! Where a check may connect to. The agent runs on the host's network, as root: a container must not
//! reach through it what it can't reach itself.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

/// Clouds' metadata services outside of the link-local addresses: AWS and Google over IPv6, Azure's
/// agent.
const METADATA: [IpAddr; 3] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
];

/// Depends on who registered the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reach {
    /// An operator did.
    Anywhere,
    /// A program on this host did, over plain HTTP: not to the cloud's metadata service, which gives
    /// the machine's credentials to whoever asks from it.
    Host,
    /// A container did: neither there, nor to this host's loopback, nor to the agent itself.
    Container {
        /// The service's own address, if the registrator found the container there.
        own: Option<SocketAddr>,
    },
}

/// For files of earlier versions.
impl Default for Reach {
    fn default() -> Self {
        Self::Container { own: None }
    }
}

impl Reach {
    /// Whether a check may connect to this address, to which a name may have led. `is_agent`: this
    /// node's agent listens there.
    pub fn allows(self, to: SocketAddr, is_agent: bool) -> bool {
        let ip = to.ip().to_canonical();
        let is_metadata = METADATA.contains(&ip)
            || match ip {
                IpAddr::V4(ip) => ip.is_link_local(),
                IpAddr::V6(ip) => ip.is_unicast_link_local(),
            };
        match self {
            Self::Anywhere => true,
            Self::Host => !is_metadata,
            Self::Container { own } if own == Some(to) => !is_metadata,
            // The unspecified address leads to loopback.
            Self::Container { .. } => {
                !(is_metadata || is_agent || ip.is_loopback() || ip.is_unspecified())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn t6_checks_reach_no_further_than_who_registered_them() {
        let own = Some("127.0.0.1:32768".parse().unwrap());
        let published = Reach::Container { own };
        let container = Reach::Container { own: None };
        // For an operator's check, a host's, a container's, and one of a container's labels.
        for (to, is_agent, may) in [
            ("10.0.0.9:80", false, [true, true, true, true]),
            ("10.0.0.1:8501", true, [true, true, false, false]),
            ("127.0.0.1:32768", false, [true, true, false, true]),
            ("127.0.0.1:8500", true, [true, true, false, false]),
            ("127.9.9.9:80", false, [true, true, false, false]),
            ("0.0.0.0:80", false, [true, true, false, false]),
            ("[::1]:80", false, [true, true, false, false]),
            ("[::ffff:127.0.0.1]:80", false, [true, true, false, false]),
            ("169.254.169.254:80", false, [true, false, false, false]),
            (
                "[::ffff:169.254.169.254]:80",
                false,
                [true, false, false, false],
            ),
            ("[fe80::1]:80", false, [true, false, false, false]),
            ("[fd00:ec2::254]:80", false, [true, false, false, false]),
            ("168.63.129.16:80", false, [true, false, false, false]),
        ] {
            let to: SocketAddr = to.parse().unwrap();
            let found = [Reach::Anywhere, Reach::Host, container, published]
                .map(|reach| reach.allows(to, is_agent));
            assert_eq!(found, may, "{to}");
        }
    }
}
