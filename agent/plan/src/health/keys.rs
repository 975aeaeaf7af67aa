//! Warnings about the cluster's CA and its tokens.

use swarmer_core::model::{ClusterStatus, Finding};

use crate::codes;

const DAY: u64 = 86_400_000;

pub(super) fn findings(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    let left = status
        .ca_expires
        .map(|end| end.saturating_sub(status.time).div_ceil(DAY));
    let ca = left.filter(|days| *days <= 365).map(|days| {
        let problem = match days {
            0 => "has expired".to_owned(),
            1 => "expires within a day".to_owned(),
            _ => format!("expires in {days} days"),
        };
        let cost = "Docker and browsers reject the certificates of an expired CA, including the registry's.";
        let next = "Move the cluster to reinstalled hosts with `swarmer restore --new-keys`, which creates a new CA.";
        Finding::warns(codes::CA_EXPIRING, "the cluster's CA", problem)
            .cost(cost)
            .next(next)
    });
    let login = status.revoked_with_login.as_ref().map(|id| {
        Finding::warns(
            codes::TOKEN_STILL_LOGS_IN,
            format!("token {id}"),
            "was revoked, but its operator login is still valid",
        )
        .cost("Anybody who has that server token can log in and become root on every node.")
        .next(format!(
            "Run `swarmer token revoke {id}` with version 0.5.0 or later."
        ))
    });
    ca.into_iter()
        .chain(login)
        .map(|finding| finding.set_apart(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ca_is_reported_a_year_before_it_expires() {
        for (day, expected) in [
            (34, None),
            (35, Some("expires in 365 days")),
            (401, Some("has expired")),
        ] {
            let status = ClusterStatus {
                ca_expires: Some(400 * DAY),
                time: day * DAY,
                ..ClusterStatus::default()
            };
            assert_eq!(
                findings(&status).next().map(|one| one.problem).as_deref(),
                expected
            );
        }
    }
}
