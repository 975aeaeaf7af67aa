//! Decides how a host's own programs resolve the cluster's names. Docker does not depend on this, because the registry
//! is in [`super::etc_hosts`].

use super::facts::{Facts, Resolver};
use super::protocol::Setup;
use super::resolved::{RESOLVED_DROP_IN, has_global_servers, names_servers};
use serde::{Deserialize, Serialize};

pub const RESOLV_CONF: &str = "/etc/resolv.conf";
pub const PATH_UNIT: &str = "/etc/systemd/system/swarmer-resolv-conf.path";
pub const SERVICE_UNIT: &str = "/etc/systemd/system/swarmer-resolv-conf.service";

const MARK: &str = "# Swarmer keeps its agent as the first nameserver (swarmer-resolv-conf.path).";
const NAMESERVER: &str = "nameserver 127.0.0.1";
const AGENT: &str = "127.0.0.1";
const RESOLVED_STUB: &str = "127.0.0.53";
/// systemd-resolved rewrites the files in this directory whenever a link changes, as at the start of each container.
pub const RESOLVED_FILES: &str = "/run/systemd/resolve/";
const REPLACED_LINK: &str = "# Swarmer has replaced a link to ";
/// The watcher repairs the file at most this often within [`REPAIR_WINDOW_SECONDS`].
const MAX_REPAIRS: usize = 4;
const REPAIR_WINDOW_SECONDS: u64 = 120;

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
    /// Returns `None` if the host's resolver must be left alone.
    pub fn of(resolver: &Resolver) -> Option<Self> {
        let is_link = resolver.target.starts_with(RESOLVED_FILES);
        let is_stub = is_stub(&resolver.resolv_conf);
        match &resolver.resolved_conf {
            Some(conf) if (is_link || is_stub) && !has_global_servers(conf) => Some(Self::Resolved),
            Some(conf) if is_link && !names_servers(conf) => None,
            Some(_) if resolver.uses_nss_resolve || is_link && !is_stub => None,
            _ => (!resolver.is_read_only).then_some(Self::ResolvConf),
        }
    }

    /// The files to write, each with its text.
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
pub(crate) fn needed(facts: &Facts, setup: &Setup) -> Option<HostDns> {
    let method = HostDns::of(&facts.resolver)?;
    let files = method.files(setup);
    let has_files = files.iter().all(|(path, text)| facts.has_file(path, text));
    // Without the mark, the user has set it up by hand.
    let is_by_hand = asks_agent(facts, setup) && !facts.resolver.resolv_conf.contains(MARK);
    let is_done = has_files || method == HostDns::ResolvConf && is_by_hand;
    (!is_done).then_some(method)
}

/// Whether the agent is the first nameserver in resolv.conf.
pub(super) fn asks_agent(facts: &Facts, setup: &Setup) -> bool {
    let servers = nameservers(&facts.resolver.resolv_conf);
    let first = servers.first().copied().unwrap_or_default();
    first == AGENT || first == setup.address.to_string()
}

/// Whether resolv.conf names only systemd-resolved, apart from the lines of [`with_agent`].
fn is_stub(resolv_conf: &str) -> bool {
    let others = without_agent(resolv_conf.as_bytes());
    nameservers(&String::from_utf8_lossy(&others)) == [RESOLVED_STUB]
}

/// The file that takes the place of a link to one of [`RESOLVED_FILES`], or `None` if the link must stay, because a
/// copy of the servers behind it would become outdated.
pub fn instead_of_link(link: &str, resolv_conf: &str) -> Option<Vec<u8>> {
    let others = without_agent(resolv_conf.as_bytes());
    let others = String::from_utf8_lossy(&others);
    let settings = others
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let settings: Vec<&str> = settings.collect();
    let text = format!("{REPLACED_LINK}{link}\n{}\n", settings.join("\n"));
    is_stub(resolv_conf).then(|| with_agent(text.as_bytes()))
}

/// The link that [`instead_of_link`] has replaced.
pub fn replaced_link(resolv_conf: &str) -> Option<&str> {
    resolv_conf
        .lines()
        .find_map(|line| line.strip_prefix(REPLACED_LINK))
}

/// Decides whether the watcher repairs resolv.conf once more. `earlier` has the times of its repairs in seconds, and the
/// result is the list to keep. Some programs, such as tailscaled, undo each change at once.
pub fn next_repair(earlier: &[u64], now: u64) -> Option<Vec<u64>> {
    let recent = earlier
        .iter()
        .copied()
        .filter(|time| now.abs_diff(*time) < REPAIR_WINDOW_SECONDS);
    let repairs: Vec<u64> = recent.chain([now]).collect();
    (repairs.len() <= MAX_REPAIRS).then_some(repairs)
}

/// Exactly the cluster's own domains. The agent forwards other names to the machine's resolvers, so
/// routing a wider domain to it could cause a loop.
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
pub fn with_agent(resolv_conf: &[u8]) -> Vec<u8> {
    let ours = format!("{MARK}\n{NAMESERVER}\n");
    [ours.as_bytes(), &without_agent(resolv_conf)].concat()
}

/// resolv.conf without the lines that [`with_agent`] added.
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
        let resolved = Some(HostDns::Resolved);
        let file = Some(HostDns::ResolvConf);
        for (target, server, conf, expected) in [
            (stub, "127.0.0.53", Some("[Resolve]\n#DNS=\n"), resolved),
            (uplink, "10.0.0.2", Some(""), resolved),
            (RESOLV_CONF, "127.0.0.53", Some(""), resolved),
            (stub, "127.0.0.53", Some("DNS=9.9.9.9\nDNS=\n"), resolved),
            (stub, "127.0.0.53", Some("DNS = 9.9.9.9\n"), file),
            (stub, "127.0.0.53", Some("DNSSEC=yes\n"), None),
            (stub, "127.0.0.53", Some("FallbackDNS=192.0.2.1\n"), None),
            (uplink, "9.9.9.9", Some("DNS=9.9.9.9\n"), None),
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
    fn a_file_of_systemd_resolved_is_replaced_and_never_edited() {
        let link = "../run/stub";
        let stub = "# Do not edit.\n\nnameserver 127.0.0.53\nsearch lan\n";
        let edited_by_0_3 = String::from_utf8(with_agent(stub.as_bytes())).unwrap();
        for text in [stub, &edited_by_0_3] {
            let file = String::from_utf8(instead_of_link(link, text).unwrap()).unwrap();
            assert_eq!(nameservers(&file), [AGENT, RESOLVED_STUB]);
            assert!(file.ends_with("search lan\n") && !file.contains("Do not edit"));
            assert_eq!(replaced_link(&file), Some(link));
        }
        assert_eq!(instead_of_link(link, "nameserver 10.0.0.2\n"), None);
    }

    #[test]
    fn the_watcher_gives_way_to_a_program_that_fights_back() {
        assert_eq!(next_repair(&[1, 2, 3], 4), Some(vec![1, 2, 3, 4]));
        assert_eq!(next_repair(&[1, 2, 3, 4], 5), None);
        assert_eq!(next_repair(&[1, 2, 3, 4], 600), Some(vec![600]));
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
