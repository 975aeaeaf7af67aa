//! Findings about stored variables that the running stacks do not have.

use std::collections::{BTreeMap, BTreeSet};

use swarmer_core::model::{ClusterStatus, Finding, facts};

use crate::codes;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let Some(leader) = status.members.iter().find(|member| member.leader) else {
        return Vec::new();
    };
    let reported = leader.reported(facts::VARIABLES_UNDEPLOYED);
    let stacks: BTreeMap<String, BTreeSet<String>> =
        serde_json::from_str(&reported).unwrap_or_default();
    let findings = stacks.into_iter().map(|(stack, names)| {
        let names = Vec::from_iter(names).join(", ");
        Finding::warns(
            codes::VARIABLES_NOT_DEPLOYED,
            format!("stack {stack}"),
            format!("does not use the stored values of {names}"),
        )
        .next(format!(
            "Deploy them with `swarmer up`. `swarmer env history --name {stack}` shows who has changed them."
        ))
    });
    findings.collect()
}
