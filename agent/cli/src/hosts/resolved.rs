//! The settings of systemd-resolved that decide whether it asks the agent.

pub const RESOLVED_DROP_IN: &str = "/etc/systemd/resolved.conf.d/swarmer.conf";

/// Whether resolved.conf has settings that the agent would share if it were added there.
/// systemd-resolved treats all global servers as equivalent, and asks only one of them.
pub(super) fn has_global_servers(conf: &str) -> bool {
    let is_on = |key: &str| ["yes", "true", "on", "1"].contains(&last(conf, key));
    names_servers(conf)
        || !last(conf, "FallbackDNS").is_empty()
        || is_on("DNSSEC")
        || is_on("DNSOverTLS")
}

/// Without `DNS=`, systemd-resolved takes its global servers from a resolv.conf that is not its own.
pub(super) fn names_servers(conf: &str) -> bool {
    !last(conf, "DNS").is_empty()
}

fn last<'c>(conf: &'c str, key: &str) -> &'c str {
    let settings = conf.lines().filter_map(|line| line.split_once('='));
    let mut values = settings.filter(|(name, _)| name.trim() == key);
    values.next_back().map_or("", |(_, value)| value.trim())
}
