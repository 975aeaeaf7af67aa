//! Decides when a build must give way, so that it cannot take its node down by filling the memory.
//!
//! The kernel's OOM killer acts too late for that. It first evicts the programs of all services from the page cache,
//! and on a slow disk the node then stands still until Swarm replaces its containers.

const MIB: u64 = 1024 * 1024;
/// The reserve is this much and a tenth of the node's memory.
const BASE_RESERVE: u64 = 64 * MIB;
const MAX_RESERVE: u64 = 256 * MIB;

/// A node's memory, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeMemory {
    pub total: u64,
    /// Includes the page cache that can be evicted, and free swap space.
    pub available: u64,
}

impl NodeMemory {
    /// What builds must leave for the page cache of the running programs.
    fn reserve(self) -> u64 {
        (BASE_RESERVE + self.total / 10).min(MAX_RESERVE)
    }

    /// Returns the running build step that must be killed, with its memory. `steps` has each step's memory.
    ///
    /// A node that is short of memory for another reason still runs small builds: they may take half of what is left.
    pub fn step_to_kill<S>(self, steps: Vec<(S, u64)>) -> Option<(S, u64)> {
        let used: u64 = steps.iter().map(|(_, bytes)| bytes).sum();
        if self.available >= self.reserve().min(used) {
            return None;
        }
        steps.into_iter().max_by_key(|(_, bytes)| *bytes)
    }
}

/// Whether a line of `docker build` reports a step that SIGKILL has ended. Newer versions of BuildKit name the cause
/// if the kernel has sent that signal.
pub fn reports_killed_step(line: &str) -> bool {
    const ENDINGS: [&str; 2] = [
        ": exit code: 137",
        "did not complete successfully: cannot allocate memory",
    ];
    ENDINGS.iter().any(|ending| line.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(total: u64, available: u64, swap: u64) -> NodeMemory {
        NodeMemory {
            total: total * MIB,
            available: (available + swap) * MIB,
        }
    }

    #[test]
    fn the_largest_step_is_killed_when_builds_reach_the_reserve() {
        let cases: [(&str, NodeMemory, &[u64], Option<usize>); 10] = [
            ("room is left", node(900, 160, 0), &[380], None),
            ("in the reserve", node(900, 150, 0), &[390], Some(0)),
            ("a large node", node(64_000, 260, 0), &[60_000], None),
            ("its reserve", node(64_000, 250, 0), &[60_000], Some(0)),
            ("swap is left", node(900, 10, 500), &[800], None),
            ("swap is full", node(900, 10, 100), &[800], Some(0)),
            ("parallel steps", node(900, 150, 0), &[90, 140, 5], Some(1)),
            ("a small build on a full node", node(900, 60, 0), &[9], None),
            ("a larger one", node(900, 30, 0), &[39], Some(0)),
            ("no step runs", node(900, 0, 0), &[], None),
        ];
        for (name, memory, steps, expected) in cases {
            let steps = steps.iter().map(|mib| mib * MIB).enumerate().collect();
            let killed = memory.step_to_kill(steps).map(|(index, _)| index);
            assert_eq!(killed, expected, "{name}");
        }
    }

    #[test]
    fn a_killed_step_is_told_from_other_failures() {
        let failed =
            "ERROR: failed to solve: process \"/bin/sh -c make\" did not complete successfully";
        for (line, expected) in [
            (format!("{failed}: exit code: 137"), true),
            (format!("{failed}: cannot allocate memory"), true),
            (
                "executor failed running [make]: exit code: 137".into(),
                true,
            ),
            (format!("{failed}: exit code: 1"), false),
            ("#5 0.3 137 packages installed".into(), false),
        ] {
            assert_eq!(reports_killed_step(&line), expected, "{line}");
        }
    }
}
