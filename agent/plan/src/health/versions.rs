//! Reports the members that run an outdated version.

use swarmer_core::model::{ClusterStatus, Finding, FindingCode, FindingSubject};

use crate::versions::{self, OLDEST_MEMBER};

/// An unreachable member counts too, because it blocks upgrades, and must not return with its version.
pub(super) fn finding(status: &ClusterStatus) -> Option<Finding> {
    let older = versions::check_status(status).err()?;
    let problem = format!("has members that are older than Swarmer {OLDEST_MEMBER}");
    let finding = Finding::fails(FindingCode::MembersOutdated, FindingSubject::Cluster, problem)
        .evidence(format!("An older version is on {}.", older.names()))
        .cost("Upgrades, the removal of images, large snapshot restores and changes of variables, tokens and replication are refused. While such a node runs, deploys and the moves and restores of volumes are refused too. While it leads the Swarm, no volume is backed up.")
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
    fn all_outdated_members_are_one_failure() {
        let mut status = whole();
        let versions = ["0.9.0", "0.8.0", "0.7.0", "0.1.0", "0.10.0"];
        for (member, version) in status.members.iter_mut().zip(versions) {
            member.version = version.into();
        }
        let [found] = &findings(&status)[..] else {
            panic!("{:?}", findings(&status));
        };
        assert_eq!(found.severity, Severity::Fails);
        assert_eq!(
            found.evidence,
            "An older version is on s3 (0.7.0) and w1 (0.1.0)."
        );
        status.members[2].status = "failed".into();
        assert_eq!(finding(&status).as_ref(), Some(found));
        status.members.drain(2..4);
        assert_eq!(finding(&status), None);
    }
}
