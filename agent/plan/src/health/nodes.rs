//! The health of each node in one word, and the length of its outage.

use swarmer_core::model::duration::NEVER;
use swarmer_core::model::{
    CheckStatus, ClusterStatus, Condition, Lenient, MemberStatus, MemberSummary, Severity,
};

/// Corrects the members' ages, which are in cluster time. That clock stands still without a leader.
pub fn date_outages(status: &mut ClusterStatus) {
    let has_leader = status.has_leader();
    let standstill = match status.leader_contact {
        NEVER => 0,
        _ if has_leader => 0,
        contact => contact,
    };
    for member in &mut status.members {
        member.since = member.since.saturating_add(standstill);
        match member.unanswered {
            Some(silence) if member.is_unreachable() => member.since = member.since.max(silence),
            Some(silence) if !has_leader => member.since = silence,
            _ => {}
        }
    }
}

/// `status` must have its findings.
pub fn node_condition(status: &ClusterStatus, member: &MemberSummary) -> Condition {
    if !status.has_leader() {
        return match member.unanswered {
            Some(_) => Condition::Unreachable,
            None => Condition::Unknown,
        };
    }
    let mut findings = status.findings.iter();
    let worst =
        findings.find(|finding| finding.subject.is_named(&member.name) && finding.cause.is_none());
    match worst.map(|worst| worst.severity) {
        _ if member.is_unreachable() => Condition::Unreachable,
        _ if member.status == MemberStatus::Leaving => Condition::Leaving,
        Some(Severity::Fails) if member.health != Some(Lenient::Known(CheckStatus::Passing)) => {
            Condition::Starting
        }
        Some(Severity::Fails) => Condition::Failing,
        Some(Severity::Warns) => Condition::Warning,
        None => Condition::Healthy,
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::Condition::{Healthy, Unknown, Unreachable};

    use super::super::findings;
    use super::super::tests::whole;
    use super::*;

    fn judged(mut status: ClusterStatus) -> Vec<(Condition, u64)> {
        date_outages(&mut status);
        status.findings = findings(&status);
        let members = status.members.iter().take(4);
        let judge = |member| (node_condition(&status, member), member.since);
        members.map(judge).collect()
    }

    #[test]
    fn without_a_leader_no_node_is_healthy_and_outages_keep_growing() {
        let mut status = whole();
        status.leader = None;
        status.leader_contact = 44_000;
        status.members[1].unanswered = Some(45_000);
        status.members[2].unanswered = Some(46_000);
        status.members[2].status = "lapsed".into();
        status.members[2].since = 9_000;
        let expected = [
            (Unknown, 44_000),
            (Unreachable, 45_000),
            (Unreachable, 53_000),
            (Unknown, 44_000),
        ];
        assert_eq!(judged(status.clone()), expected);
        assert!(findings(&status)[0].next.starts_with("Start s2 and s3,"));
    }

    #[test]
    fn the_leader_decides_who_is_unreachable_and_the_last_contact_since_when() {
        let mut status = whole();
        status.members[1].unanswered = Some(5_000);
        status.members[2].unanswered = Some(102_000);
        status.members[2].status = "lapsed".into();
        status.members[2].since = 9_000;
        assert_eq!(judged(status)[1..3], [(Healthy, 0), (Unreachable, 102_000)]);
    }
}
