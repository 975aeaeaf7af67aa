//! Decides what a host that cloud-init has configured adds to daemon.json. Nobody confirms these changes, so the
//! user's own DNS and log settings always stay.

use std::net::IpAddr;

use swarmer_core::config::Config;
use swarmer_core::model::DNS_PORT;
use swarmer_plan::daemon_json::{Additions, DaemonJson};

use super::changes::bridge;

/// `earlier` is the DNS server that Swarmer has added before. `has_flag` tests the command line of dockerd, which does
/// not start if a setting is both a flag and in the file.
pub fn docker_additions(
    config: &Config,
    address: IpAddr,
    file: &DaemonJson,
    earlier: Option<IpAddr>,
    has_flag: impl Fn(&str) -> bool,
) -> Option<Additions> {
    let is_usable = config.docker.enabled && config.dns.port == DNS_PORT;
    // Most containers have no IPv6.
    let server = if address.is_ipv4() {
        address
    } else {
        bridge(file)
    };
    let is_needed = match file.dns().first() {
        Some(first) => *first != server && Some(*first) == earlier,
        None => true,
    };
    let is_overridden = || has_flag("--dns") || has_flag("--config-file");
    (is_usable && is_needed && !is_overridden()).then(|| Additions {
        server: Some(server),
        log_limit: !has_flag("--log-driver") && !has_flag("--log-opt"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_gets_the_nodes_address_unless_the_user_has_chosen_dns_servers() {
        let address = IpAddr::from([10, 0, 0, 2]);
        let earlier = Some(IpAddr::from([10, 0, 0, 1]));
        // The settings of the agent, daemon.json, dockerd's options, and whether a change also limits the logs.
        for (settings, file, options, expected) in [
            ("", "", "dockerd", Some(true)),
            ("", "", "dockerd --log-driver journald", Some(false)),
            ("", r#"{"dns": ["10.0.0.1"]}"#, "", Some(true)),
            ("", r#"{"dns": ["10.0.0.2"]}"#, "", None),
            ("", r#"{"dns": ["10.0.0.53"]}"#, "", None),
            ("", "", "dockerd --dns 10.0.0.53", None),
            ("", "", "dockerd --config-file=/etc/other.json", None),
            ("dns: {port: 8600}", "", "", None),
            ("docker: {enabled: false}", "", "", None),
        ] {
            let text = format!(
                "stack: a\ndc: b\nrole: server\nexpect: 1\nadmin_network: eth0\ntoken: file:/token\n{settings}"
            );
            let config = Config::parse("swarmer.yaml", &text).unwrap();
            let parsed = DaemonJson::parse(Some(file)).unwrap();
            let has_flag = |flag: &str| options.contains(flag);
            let additions = docker_additions(&config, address, &parsed, earlier, has_flag);
            let server = Some(address);
            let expected = expected.map(|log_limit| Additions { server, log_limit });
            assert_eq!(additions, expected, "{settings} {file} {options}");
        }
    }
}
