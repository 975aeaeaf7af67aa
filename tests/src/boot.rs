//! The timeline of a machine's boot, from systemd and from the agent's log.
//!
//! The agent's own timestamps are used: those of the journal may be seconds late during a boot.

use anyhow::{Context, Result};
use serde_json::Value;

const ACTIVE: &str = "ActiveEnterTimestampMonotonic";

/// Name of the moment, and the property of a unit (or of systemd itself) that has its time.
const UNITS: &[(&str, &str, &str)] = &[
    ("userspace", "UserspaceTimestampMonotonic", ""),
    ("data disk", ACTIVE, "swarmer-data.service"),
    ("network", ACTIVE, "network-online.target"),
    ("cloud-init", ACTIVE, "cloud-init-network.service"),
    (
        "agent starts",
        "ExecMainStartTimestampMonotonic",
        "swarmer.service",
    ),
    ("DNS answers", ACTIVE, "swarmer.service"),
    ("engine", ACTIVE, "docker.service"),
];
/// Name of the moment, and the agent's log message that marks it.
const MESSAGES: &[(&str, &str)] = &[
    ("leader", "the cluster has started"),
    ("member", "this node is a member of the cluster"),
    ("Swarm manager", "Swarm: manager, ready"),
    (
        "registry serves",
        "registered this server's registry in the service catalog",
    ),
];
const DAY: f64 = 86_400.0;

/// The moments of a boot in seconds, unsorted. `run` runs a shell command in the machine.
pub fn moments(run: impl Fn(&str) -> Result<String>) -> Result<Vec<(f64, &'static str)>> {
    let clocks = run("echo $(date -u +%H:%M:%S.%N) $(cut -d\" \" -f1 /proc/uptime)")?;
    let journal = run("journalctl -b -q -o json -u swarmer.service")?;
    let mut moments = logged(&journal, &clocks)?;
    for (what, property, unit) in UNITS {
        let shown = run(&format!("systemctl show -p {property} --value {unit}"))?;
        let microseconds: f64 = shown
            .trim()
            .parse()
            .with_context(|| format!("{shown:?} is not a time for {property} of {unit:?}"))?;
        moments.push((microseconds / 1e6, what));
    }
    Ok(moments)
}

/// When the agent first logged each of [`MESSAGES`]. `clocks` has the time of day and the uptime of the same
/// moment.
fn logged(journal: &str, clocks: &str) -> Result<Vec<(f64, &'static str)>> {
    let (now, uptime) = clocks
        .split_once(' ')
        .with_context(|| format!("{clocks:?} are not two clocks"))?;
    let boot = time_of_day(now)? - uptime.trim().parse::<f64>()?;
    let mut moments: Vec<(f64, &str)> = Vec::new();
    for line in journal.lines() {
        let entry: Value = serde_json::from_str(line)?;
        let text = entry["MESSAGE"].as_str().unwrap_or_default();
        // systemd's own messages about the unit are not JSON.
        let Ok(line) = serde_json::from_str::<Value>(text) else {
            continue;
        };
        let message = line["message"].as_str().unwrap_or_default();
        for (what, text) in MESSAGES {
            if message.contains(text) && !moments.iter().any(|(_, seen)| seen == what) {
                let at = line["timestamp"].as_str().unwrap_or_default();
                let (_, time) = at
                    .split_once('T')
                    .with_context(|| format!("{at:?} is not a time"))?;
                let since = time_of_day(time.trim_end_matches('Z'))? - boot;
                moments.push((since.rem_euclid(DAY), what));
            }
        }
    }
    Ok(moments)
}

/// In seconds since midnight.
fn time_of_day(text: &str) -> Result<f64> {
    let mut seconds = 0.0;
    for part in text.split(':') {
        let number: f64 = part
            .parse()
            .with_context(|| format!("{text:?} is not a time of day"))?;
        seconds = seconds * 60.0 + number;
    }
    Ok(seconds)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn times_are_counted_from_the_boot_even_over_midnight() {
        let (what, message) = MESSAGES[1];
        let line = json!({"timestamp": "2026-11-22T00:00:01.500000Z", "message": message});
        let journal = format!(
            "{}\n{}",
            json!({"MESSAGE": "Starting"}),
            json!({"MESSAGE": line.to_string(), "__MONOTONIC_TIMESTAMP": "99000000"})
        );
        let found = logged(&journal, "00:00:40.25 60.25\n").unwrap();
        assert_eq!(found, [(21.5, what)]);
    }
}
