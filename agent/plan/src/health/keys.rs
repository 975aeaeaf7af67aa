//! Warnings about the cluster's tokens and its CA.

use std::time::Duration;

use swarmer_core::model::{ClusterStatus, Finding, FindingCode, list};

use crate::facts;

const DAY: Duration = Duration::from_hours(24);

/// Warns if some node lets all its containers write to the key-value store. Call it only if a deployer token exists.
pub fn deployer_can_write(status: &ClusterStatus) -> Option<Finding> {
    let open = status
        .members
        .iter()
        .filter(|member| member.report.contains_key(facts::CONTAINERS_WRITE.key));
    let nodes: Vec<&str> = open.map(|member| member.name.as_str()).collect();
    (!nodes.is_empty()).then(|| {
        let problem = format!("can overwrite all keys and register any service through its containers, because of `http.containers: full` on {}", list(&nodes));
        Finding::warns(FindingCode::DeployerCanWriteKeys, "a deployer token", problem)
            .next("Give the services that need to write the label `swarmer.api: full`, and remove that setting.")
    })
}

pub(super) fn findings(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    let left = status
        .ca_expires
        .map(|end| (end - status.time).as_millis().div_ceil(DAY.as_millis()));
    let ca = left.filter(|days| *days <= 365).map(|days| {
        let problem = match days {
            0 => "has expired".to_owned(),
            1 => "expires within a day".to_owned(),
            _ => format!("expires in {days} days"),
        };
        let cost = "Docker and browsers reject the certificates of an expired CA, including the registry's.";
        let next = "Move the cluster to reinstalled hosts with `swarmer restore --new-keys`, which creates a new CA.";
        Finding::warns(FindingCode::CaExpiring, "the cluster's CA", problem)
            .cost(cost)
            .next(next)
    });
    let login = status.revoked_with_login.as_ref().map(|id| {
        Finding::warns(
            FindingCode::TokenStillLogsIn,
            format!("token {id}"),
            "was revoked, but its operator login is still valid",
        )
        .cost("Anybody who has that server token can log in and become root on every node.")
        .next(format!("Run `swarmer token revoke {id}`."))
    });
    ca.into_iter()
        .chain(login)
        .chain(deployer_can_write(status).filter(|_| status.has_deployer_token))
        .map(|finding| finding.set_apart(true))
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::UnixMillis;

    use super::*;

    #[test]
    fn a_node_whose_containers_may_write_is_reported_while_a_deployer_token_exists() {
        let mut member = swarmer_core::model::MemberSummary::default();
        member
            .report
            .insert(facts::CONTAINERS_WRITE.key.into(), "true".into());
        for (members, has_deployer_token, warnings) in [
            (vec![member.clone()], true, 1),
            (vec![member], false, 0),
            (Vec::new(), true, 0),
        ] {
            let status = ClusterStatus {
                members,
                has_deployer_token,
                ..ClusterStatus::default()
            };
            assert_eq!(findings(&status).count(), warnings);
        }
    }

    #[test]
    fn the_ca_is_reported_a_year_before_it_expires() {
        for (day, expected) in [
            (34, None),
            (35, Some("expires in 365 days")),
            (401, Some("has expired")),
        ] {
            let status = ClusterStatus {
                ca_expires: Some(UnixMillis::ZERO + 400 * DAY),
                time: UnixMillis::ZERO + day * DAY,
                ..ClusterStatus::default()
            };
            assert_eq!(
                findings(&status).next().map(|one| one.problem).as_deref(),
                expected
            );
        }
    }
}
