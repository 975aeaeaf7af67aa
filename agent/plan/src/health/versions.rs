//! Reports the members that run an outdated version.

use swarmer_core::model::{ClusterStatus, Finding, is_alive};

use crate::codes;
use crate::versions::{OLDEST_MEMBER, OlderMembers};

/// An unreachable member has a finding of its own.
pub(super) fn finding(status: &ClusterStatus) -> Option<Finding> {
    let alive = status.members.iter().filter(|member| is_alive(member));
    let alive = alive.map(|member| (member.name.as_str(), member.version.as_str()));
    let older = OlderMembers::check(&OLDEST_MEMBER, alive).err()?;
    let problem = format!("has members that are older than Swarmer {OLDEST_MEMBER}");
    let finding = Finding::fails(codes::MEMBERS_OUTDATED, "the cluster", problem)
        .evidence(format!("An older version runs on {}.", older.names()))
        .cost("Deploys, volume moves and upgrades are refused. While such a server leads the Swarm, backups and scheduled jobs stop.")
        .next(older.remedy());
    Some(finding)
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::Severity;

    use super::super::findings;
    use super::super::tests::whole;
    use super::*;

    #[test]
    fn all_outdated_members_that_run_are_one_failure() {
        let mut status = whole();
        let versions = ["0.8.0", "0.7.0", "0.6.0", "0.1.0", "0.10.0"];
        for (member, version) in status.members.iter_mut().zip(versions) {
            member.version = version.into();
        }
        let [found] = &findings(&status)[..] else {
            panic!("{:?}", findings(&status));
        };
        assert_eq!(found.severity, Severity::Fails);
        assert_eq!(
            found.evidence,
            "An older version runs on s3 (0.6.0) and w1 (0.1.0)."
        );
        status.members[2].status = "failed".into();
        status.members[3].status = "lapsed".into();
        assert_eq!(finding(&status), None);
    }
}
