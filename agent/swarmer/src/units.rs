//! The package's systemd units.

pub(crate) const AGENT_UNIT: &str = "swarmer.service";
/// The package's other units. `swarmer.path` starts the agent when its configuration changes.
pub(crate) const OTHER_UNITS: [&str; 5] = [
    "swarmer.path",
    "swarmer-package.path",
    "swarmer-replication.path",
    "swarmer-replication.service",
    "swarmer-entry.service",
];

/// The agent's unit starts these.
pub(crate) const WANTED_UNITS: [&str; 3] = [
    "swarmer-dead-tasks.path",
    "swarmer-floating-ip.service",
    "swarmer-site-change.path",
];
