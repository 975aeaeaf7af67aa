//! How full the state is.

use swarmer_core::model::{Amount, ClusterStatus, Finding, FindingCode, FindingSubject, Resource};

/// From here on, in percent, there is still time to act.
const WARNS: u64 = 80;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let all = Resource::ALL.into_iter();
    all.filter_map(|resource| {
        full(
            resource,
            status.stored.of(resource),
            status.limits.of(resource),
        )
    })
    .collect()
}

fn full(resource: Resource, stored: Amount, limit: Amount) -> Option<Finding> {
    let percent = |stored: u64, limit: u64| stored.saturating_mul(100) / limit.max(1);
    let used = percent(stored.number, limit.number).max(percent(stored.bytes, limit.bytes));
    if used < WARNS {
        return None;
    }
    let problem = format!("has used {used} % of its storage limit for {resource}");
    Some(
        Finding::warns(FindingCode::StorageLimitNear, FindingSubject::Cluster, problem)
            .evidence(format!(
                "Stored {resource}: {stored}. The limit is {limit}."
            ))
            .cost("At 100 %, writes that need more space are rejected. Deletions and lock releases still work.")
            .next(format!(
                "Delete unused {resource}, or raise the limit with `swarmer limits set {resource}`."
            )),
    )
}
