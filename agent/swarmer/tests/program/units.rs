//! Checks that the shipped systemd units cannot hold a boot or a shutdown forever (safety.md, "Waits").

use crate::links::files;

/// Only a path unit starts these units, and a shutdown ends them.
const WITHOUT_START_TIMEOUT: [&str; 2] = ["swarmer-package.service", "swarmer-site-change.service"];

fn setting<'u>(unit: &'u str, key: &str) -> Option<&'u str> {
    let mut lines = unit.lines().rev();
    lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

#[test]
fn every_unit_that_others_wait_for_has_timeouts() {
    let units = files(&["service"]);
    assert!(units.len() >= 10, "found only {} units", units.len());
    for (path, unit) in &units {
        let name = path.display();
        let is_finite = |key| !matches!(setting(unit, key), Some("0" | "infinity"));
        assert!(is_finite("TimeoutSec"), "{name}");
        assert!(is_finite("TimeoutStopSec"), "{name}");
        if WITHOUT_START_TIMEOUT.iter().any(|own| path.ends_with(own)) {
            assert_eq!(setting(unit, "Before"), None, "{name}");
            assert_eq!(setting(unit, "WantedBy"), None, "{name}");
            continue;
        }
        // systemd's default start timeout applies to all other types.
        let is_oneshot = setting(unit, "Type") == Some("oneshot");
        let has_timeout = !is_oneshot || setting(unit, "TimeoutStartSec").is_some();
        assert!(
            has_timeout && is_finite("TimeoutStartSec"),
            "{name} has no start timeout"
        );
    }
}
