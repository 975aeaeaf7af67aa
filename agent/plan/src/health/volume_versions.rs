//! Names the guarantees for pinned volumes that do not hold while a member runs an older version.
//!
//! These findings are warnings, so they never block the upgrade that resolves them.

use semver::Version;
use swarmer_core::model::{ClusterStatus, Finding, MemberSummary, list};

use crate::codes;
use crate::volumes::pinned;

/// The first major and minor version that provides the guarantees.
const PROTECTING_MAJOR: u64 = 0;
const PROTECTING_MINOR: u64 = 3;

const WITH_OLD_SERVERS: &str = "While such a server leads the Swarm, a dropped constraint is not put back, a task on the wrong data may keep running, moves are neither checked nor moved back, restores cannot use --as or --undo, repositories are not verified, and the backup before a shrinkage is not held and can expire. A deploy through such a server does not add the constraints.";
const WITH_OLD_NODES: &str = "On such a node, volumes are not protected from `docker volume prune`, tasks are not checked when they start, data in anonymous or bound volumes is not reported and blocks no move, idle volumes are paused for backups, a pause outlasts a stopped agent, and a move to the node is not moved back if its task fails.";

fn is_old(member: &MemberSummary) -> bool {
    let version = Version::parse(&member.version);
    version
        .is_ok_and(|version| (version.major, version.minor) < (PROTECTING_MAJOR, PROTECTING_MINOR))
}

pub(super) fn finding(status: &ClusterStatus) -> Option<Finding> {
    let members = status.members.iter();
    let old: Vec<&MemberSummary> = members.filter(|member| is_old(member)).collect();
    if old.is_empty() || pinned(status).is_empty() {
        return None;
    }
    let names: Vec<&str> = old.iter().map(|member| member.name.as_str()).collect();
    let cost = if old.iter().any(|member| member.is_server()) {
        format!("{WITH_OLD_SERVERS} {WITH_OLD_NODES}")
    } else {
        WITH_OLD_NODES.to_owned()
    };
    let finding = Finding::warns(
        codes::VOLUMES_AWAIT_UPGRADE,
        "pinned volumes",
        "are not fully protected yet",
    )
    .evidence(format!(
        "A version older than {PROTECTING_MAJOR}.{PROTECTING_MINOR}.0 runs on {}.",
        list(&names)
    ))
    .cost(cost)
    .next("Upgrade the remaining nodes with `swarmer upgrade`.");
    Some(finding.set_apart(true))
}

#[cfg(test)]
mod tests {

    use super::super::tests::{report, whole};
    use super::super::{findings, upgrade_blockers};
    use super::*;
    use crate::volumes::VOLUMES_PINNED;

    #[test]
    fn older_members_are_named_with_the_missing_guarantees_and_block_no_upgrade() {
        let one = r#"[{"name":"db"}]"#;
        for (member, version, volumes, expected) in [
            (1, "0.2.0", one, Some(("s2", true))),
            (3, "0.2.0", one, Some(("w1", false))),
            (1, "0.2.0", "[]", None),
            (1, "0.3.0-rc.1", one, None),
            (1, "1.0.0", one, None),
        ] {
            let mut status = whole();
            status.members[member].version = version.into();
            report(&mut status.members[0], VOLUMES_PINNED, volumes);
            status.findings = findings(&status);
            assert_eq!(status.findings.len(), usize::from(expected.is_some()));
            assert_eq!(upgrade_blockers(&status), []);
            for (found, (name, is_server)) in status.findings.iter().zip(expected) {
                assert!(found.evidence.ends_with(&format!("runs on {name}.")));
                assert!(found.cost.contains(WITH_OLD_NODES));
                assert_eq!(found.cost.contains(WITH_OLD_SERVERS), is_server);
            }
        }
    }
}
