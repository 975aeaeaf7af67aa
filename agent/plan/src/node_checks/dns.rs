//! Which DNS server the Docker Engine gives to containers.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The address of systemd-resolved's stub resolver.
const STUB: &str = "127.0.0.53";

/// Where the engine takes the containers' DNS servers from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsSource {
    /// `dockerd --dns`. The engine refuses to start if daemon.json has the setting too.
    Flag,
    DaemonJson,
    ResolvConf,
}

/// The DNS server that containers ask first. They do not ask another one about a name that the first one denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EngineDns {
    pub source: DnsSource,
    /// `None` if the host has only loopback resolvers. Docker then falls back to public servers.
    pub server: Option<IpAddr>,
}

impl EngineDns {
    /// The engine's own setting, from the arguments of `dockerd` and the text of its daemon.json.
    pub fn configured(arguments: &[&str], daemon_json: &str) -> Option<Self> {
        let settings: Value = serde_json::from_str(daemon_json).unwrap_or_default();
        let (source, server) = match option(arguments, "--dns") {
            Some(server) => (DnsSource::Flag, server),
            None => (DnsSource::DaemonJson, settings["dns"][0].as_str()?),
        };
        let server = server.parse().ok();
        Some(Self { source, server })
    }

    /// What an engine without a setting takes from /etc/resolv.conf. If that file names only the stub of
    /// systemd-resolved, Docker reads `behind_stub` instead.
    pub fn inherited(resolv_conf: &str, behind_stub: &str) -> Self {
        let is_stub = nameservers(resolv_conf).eq([STUB]);
        let servers = nameservers(if is_stub { behind_stub } else { resolv_conf });
        let mut servers = servers.filter_map(|server| server.parse::<IpAddr>().ok());
        Self {
            source: DnsSource::ResolvConf,
            server: servers.find(|server| !server.is_loopback()),
        }
    }
}

/// The path of the daemon.json that a `dockerd` with these arguments reads.
pub fn config_file<'a>(arguments: &[&'a str]) -> &'a str {
    option(arguments, "--config-file").unwrap_or("/etc/docker/daemon.json")
}

/// The names under which Docker pulls from the cluster's registry.
pub fn registry_names(stack: &str, dc: &str) -> [String; 3] {
    [&format!("{dc}.{stack}"), stack, dc].map(|zone| format!("registry.service.{zone}"))
}

fn nameservers(resolv_conf: &str) -> impl Iterator<Item = &str> {
    let lines = resolv_conf.lines();
    let rests = lines.filter_map(|line| line.trim().strip_prefix("nameserver"));
    rests.filter_map(|rest| rest.split_whitespace().next())
}

fn option<'a>(arguments: &[&'a str], name: &str) -> Option<&'a str> {
    options(arguments, name).next()
}

/// The values of `--name VALUE` and `--name=VALUE`.
pub(crate) fn options<'a>(arguments: &[&'a str], name: &str) -> impl Iterator<Item = &'a str> {
    let numbered = arguments.iter().copied().enumerate();
    numbered.filter_map(move |(at, argument)| match argument.strip_prefix(name)? {
        "" => arguments.get(at + 1).copied(),
        rest => rest.strip_prefix('='),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engines_setting_is_read_from_its_flags_or_its_file() {
        let file = r#"{"dns": ["8.8.8.8", "172.17.0.1"]}"#;
        for (arguments, file, expected) in [
            (
                "dockerd -H fd://",
                file,
                Some((DnsSource::DaemonJson, "8.8.8.8")),
            ),
            (
                "dockerd --dns 10.0.0.1",
                "",
                Some((DnsSource::Flag, "10.0.0.1")),
            ),
            (
                "dockerd --dns-search=a --dns=10.0.0.2",
                "{}",
                Some((DnsSource::Flag, "10.0.0.2")),
            ),
            ("dockerd", r#"{"dns": []}"#, None),
            ("dockerd", "{broken", None),
        ] {
            let arguments: Vec<&str> = arguments.split(' ').collect();
            let expected = expected.map(|(source, server)| EngineDns {
                source,
                server: server.parse().ok(),
            });
            assert_eq!(
                EngineDns::configured(&arguments, file),
                expected,
                "{arguments:?}"
            );
        }
        assert_eq!(
            config_file(&["dockerd", "--config-file=/a.json"]),
            "/a.json"
        );
    }

    #[test]
    fn containers_inherit_the_first_resolver_that_is_not_on_loopback() {
        let behind_stub = "nameserver 127.0.0.1\nnameserver 10.0.2.3\n";
        for (resolv_conf, server) in [
            ("nameserver 127.0.0.53\noptions edns0\n", "10.0.2.3"),
            (
                "# nameserver 1.1.1.1\nnameserver 127.0.0.1\nnameserver 9.9.9.9\n",
                "9.9.9.9",
            ),
            ("nameserver 127.0.0.1\n", "none"),
        ] {
            let found = EngineDns::inherited(resolv_conf, behind_stub);
            assert_eq!(found.server, server.parse().ok(), "{resolv_conf}");
        }
    }
}
