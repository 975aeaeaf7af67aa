//! The settings of systemd-resolved that decide whether it asks the agent.

pub const RESOLVED_DROP_IN: &str = "/etc/systemd/resolved.conf.d/swarmer.conf";

/// Whether resolved.conf has settings that the agent would share if it were added there.
/// systemd-resolved treats all global servers as equivalent, and asks only one of them.
pub(super) fn has_global_servers(conf: &str) -> bool {
    let last = |key: &str| {
        let settings = conf.lines().filter_map(|line| line.split_once('='));
        let mut values = settings.filter(|(name, _)| name.trim() == key);
        values.next_back().map_or("", |(_, value)| value.trim())
    };
    let is_on = |key: &str| ["yes", "true", "on", "1"].contains(&last(key));
    !last("DNS").is_empty()
        || !last("FallbackDNS").is_empty()
        || is_on("DNSSEC")
        || is_on("DNSOverTLS")
}
