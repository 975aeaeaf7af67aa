//! Checks that new servers reach the alert targets and the off-site repository. They need those only after a failover.

use futures_util::future::join_all;
use swarmer_api::responses::FailedConnection;
use swarmer_core::model::Role;

use super::plan::{Part, Plan};
use super::report;
use crate::hosts::host_problems::Problem;
use crate::terminal::table::clean;

/// Prints a warning for each connection that fails. No alert is sent.
pub(super) async fn check(plan: &Plan) {
    let servers = plan.parts().filter(|part| part.node.role == Role::Server);
    let problems = join_all(servers.map(|part| problems(part))).await;
    problems.iter().flatten().for_each(report::warn);
}

async fn problems(part: Part<'_>) -> Vec<Problem> {
    let name = &part.node.name;
    let printed = part.host.swarmer("alert test --connections").await;
    let failed = printed.and_then(|text| part.host.parse::<Vec<FailedConnection>>(&text));
    let warning = |FailedConnection { to, error }| {
        part.candidate.warning(
            format!("cannot reach {to}: {}", clean(&error)),
            format!("Any server may have to send the alerts and make the backups, so give {name} the same access as the others."),
        )
    };
    match failed {
        Ok(failed) => failed.into_iter().map(warning).collect(),
        Err(failure) => vec![part.candidate.warning(
            format!("the access to alert targets and backups was not checked: {failure}"),
            "Run `swarmer alert test`.",
        )],
    }
}
