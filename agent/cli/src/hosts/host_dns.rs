//! Decides how a host's own programs, Docker among them, resolve the cluster's names.

use serde::{Deserialize, Serialize};
use swarmer_plan::node_checks::resolved::{RESOLVED_DROP_IN, has_global_servers};

use super::facts::{Facts, Resolver};
use super::protocol::Setup;

pub const RESOLV_CONF: &str = "/etc/resolv.conf";
pub const PATH_UNIT: &str = "/etc/systemd/system/swarmer-resolv-conf.path";
pub const SERVICE_UNIT: &str = "/etc/systemd/system/swarmer-resolv-conf.service";

const MARK: &str = "# Swarmer keeps its agent as the first nameserver (swarmer-resolv-conf.path).";
const NAMESERVER: &str = "nameserver 127.0.0.1";
const AGENT: &str = "127.0.0.1";
const RESOLVED_STUB: &str = "127.0.0.53";

const PATH_TEXT: &str = "[Unit]
Description=Watch for programs that rewrite /etc/resolv.conf

[Path]
PathChanged=/etc/resolv.conf

[Install]
WantedBy=multi-user.target
";

const SERVICE_TEXT: &str = "[Unit]
Description=Keep the Swarmer agent as the first nameserver in /etc/resolv.conf
After=network-online.target
ConditionPathExists=/usr/bin/swarmer
StartLimitIntervalSec=0

[Service]
Type=oneshot
# Some programs write the file in several steps.
ExecStartPre=/bin/sleep 1
ExecStart=/usr/bin/swarmer host resolv-conf

[Install]
WantedBy=multi-user.target
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostDns {
    /// systemd-resolved routes the cluster's domains to the agent.
    Resolved,
    /// The agent is the first nameserver in /etc/resolv.conf. The others answer while it is down.
    ResolvConf,
}

impl HostDns {
    #[must_use]
    pub fn of(resolver: &Resolver) -> Self {
        let Some(conf) = &resolver.resolved_conf else {
            return Self::ResolvConf;
        };
        let is_in_use = resolver.target.starts_with("/run/systemd/resolve/")
            || nameservers(&resolver.resolv_conf) == [RESOLVED_STUB];
        match is_in_use && !has_global_servers(conf) {
            true => Self::Resolved,
            false => Self::ResolvConf,
        }
    }

    /// The files to write, each with its text.
    #[must_use]
    pub fn files(self, setup: &Setup) -> Vec<(&'static str, String)> {
        match self {
            Self::Resolved => {
                let domains = domains(&setup.stack, &setup.dc).join(" ~");
                let text = format!("[Resolve]\nDNS={AGENT}\nDomains=~{domains}\n");
                vec![(RESOLVED_DROP_IN, text)]
            }
            Self::ResolvConf => vec![
                (SERVICE_UNIT, SERVICE_TEXT.to_owned()),
                (PATH_UNIT, PATH_TEXT.to_owned()),
            ],
        }
    }
}

/// The method that must be set up, or `None` if the host already asks the agent.
#[must_use]
pub(crate) fn needed(facts: &Facts, setup: &Setup) -> Option<HostDns> {
    let method = HostDns::of(&facts.resolver);
    let files = method.files(setup);
    let has_files = files.iter().all(|(path, text)| facts.has_file(path, text));
    let text = &facts.resolver.resolv_conf;
    let first = nameservers(text).first().copied().unwrap_or_default();
    let asks_agent = first == AGENT || first == setup.address.to_string();
    let is_done = match method {
        HostDns::Resolved => has_files,
        // Without the mark, the user has set it up by hand.
        HostDns::ResolvConf => asks_agent && (has_files || !text.contains(MARK)),
    };
    (!is_done).then_some(method)
}

/// Exactly the cluster's own domains. The agent forwards other names to the machine's resolvers, so
/// routing a wider domain to it could cause a loop.
#[must_use]
pub(crate) fn domains(stack: &str, dc: &str) -> Vec<String> {
    let shared = [stack, dc, "consul", &format!("{dc}.consul")].map(str::to_owned);
    let below = shared
        .iter()
        .flat_map(|zone| ["service", "node", "addr"].map(|kind| format!("{kind}.{zone}")));
    // Prepared queries have no names below `dc` or `stack` alone.
    [format!("{dc}.{stack}"), "query.consul".to_owned()]
        .into_iter()
        .chain(below)
        .collect()
}

fn nameservers(resolv_conf: &str) -> Vec<&str> {
    let lines = resolv_conf.lines();
    lines
        .filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next())
        .collect()
}

/// Whether the C library spreads queries over all nameservers.
pub(super) fn rotates(resolv_conf: &str) -> bool {
    let lines = resolv_conf.lines();
    let mut options = lines.filter_map(|line| line.strip_prefix("options"));
    options.any(|options| options.split_whitespace().any(|option| option == "rotate"))
}

/// resolv.conf with the agent as its first nameserver. The file need not be UTF-8.
#[must_use]
pub fn with_agent(resolv_conf: &[u8]) -> Vec<u8> {
    let ours = format!("{MARK}\n{NAMESERVER}\n");
    [ours.as_bytes(), &without_agent(resolv_conf)].concat()
}

/// resolv.conf without the lines that [`with_agent`] added.
#[must_use]
pub fn without_agent(resolv_conf: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    let mut is_marked = false;
    for line in resolv_conf.split_inclusive(|byte| *byte == b'\n') {
        if line.trim_ascii() == MARK.as_bytes() {
            is_marked = true;
        } else if is_marked && line.trim_ascii() == NAMESERVER.as_bytes() {
            is_marked = false;
        } else {
            kept.extend_from_slice(line);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_resolved_is_used_only_if_it_would_ask_the_agent() {
        let stub = "/run/systemd/resolve/stub-resolv.conf";
        let uplink = "/run/systemd/resolve/resolv.conf";
        let (resolved, file) = (HostDns::Resolved, HostDns::ResolvConf);
        for (target, server, conf, expected) in [
            (stub, "127.0.0.53", Some("[Resolve]\n#DNS=\n"), resolved),
            (uplink, "10.0.0.2", Some(""), resolved),
            (RESOLV_CONF, "127.0.0.53", Some(""), resolved),
            (stub, "127.0.0.53", Some("DNS=9.9.9.9\nDNS=\n"), resolved),
            (stub, "127.0.0.53", Some("DNS = 9.9.9.9\n"), file),
            (stub, "127.0.0.53", Some("DNSSEC=yes\n"), file),
            (RESOLV_CONF, "10.0.0.2", Some(""), file),
            (RESOLV_CONF, "10.0.0.2", None, file),
        ] {
            let resolver = Resolver {
                resolv_conf: format!("nameserver {server}\n"),
                target: target.to_owned(),
                resolved_conf: conf.map(str::to_owned),
                ..Resolver::default()
            };
            assert_eq!(HostDns::of(&resolver), expected, "{resolver:?}");
        }
    }

    #[test]
    fn the_agent_becomes_the_first_nameserver_and_undo_restores_every_byte() {
        for before in [
            &b""[..],
            b"search a\r\nnameserver 10.0.0.2",
            b"# caf\xe9\nnameserver 10.0.0.2\nnameserver 127.0.0.1\n",
        ] {
            let after = with_agent(before);
            assert_eq!(nameservers(&String::from_utf8_lossy(&after))[0], AGENT);
            assert_eq!(with_agent(&after), after);
            assert_eq!(without_agent(&after), before);
        }
        let edited = format!("nameserver 9.9.9.9\n{MARK}\nsearch a\n{NAMESERVER}\n");
        let restored = without_agent(edited.as_bytes());
        assert_eq!(restored, b"nameserver 9.9.9.9\nsearch a\n");
    }
}
