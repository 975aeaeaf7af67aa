//! What an operator's act costs now, and whether the request accepts that.

use std::collections::BTreeSet;

use swarmer_api::reach;
use swarmer_core::model::Impact;
use swarmer_core::state::State;
use swarmer_http::base::{Problem, Request};
use swarmer_plan::membership::expected_servers;
use swarmer_plan::membership::removal::{self, Removal};

use super::cluster_status::{cluster_status, current_status};
use crate::http::Api;

/// The agents register these themselves, on another node if need be.
const AGENTS_OWN: [&str; 2] = ["consul", "registry"];

pub(crate) async fn of_removal(api: &Api, node: &str, how: Removal) -> Impact {
    let mut status = current_status(api).await;
    // A server that died a moment ago still has its lease.
    let answering = reach::answering(&status.members).await;
    for (member, answers) in status.members.iter_mut().zip(answering) {
        if !answers && member.role == "server" && member.status == "alive" {
            member.status = "lapsed".to_owned();
        }
    }
    let state = api.store().state();
    removal::impact(&status, node, &only_on(&state, node), how)
}

pub(crate) async fn of_expecting(api: &Api, voters: u32) -> Impact {
    let voters = usize::try_from(voters).unwrap_or(usize::MAX);
    expected_servers::impact(&cluster_status(api).await, voters)
}

/// Refuses what loses a quorum, unless `?force=` names it.
pub(crate) fn check_accepted(impact: &Impact, request: &Request) -> Result<(), Problem> {
    match &impact.loses {
        Some(loss) if request.query.get("force") != Some(loss) => {
            let costs = impact.costs.join(" ");
            Err(Problem::Bad(format!(
                "{costs} To proceed anyway, add ?force={loss}"
            )))
        }
        _ => Ok(()),
    }
}

/// The services that run on no other node.
fn only_on<'a>(state: &'a State, node: &str) -> Vec<&'a str> {
    let catalog = state.catalog();
    let there: BTreeSet<String> = catalog
        .services_of(node)
        .map(|service| service.name.to_lowercase())
        .collect();
    let names = catalog.service_names().map(|(name, _)| name);
    names
        .filter(|name| there.contains(&name.to_lowercase()) && !AGENTS_OWN.contains(name))
        .filter(|name| {
            let mut instances = catalog.instances(name).into_iter();
            instances.all(|instance| instance.node.name.eq_ignore_ascii_case(node))
        })
        .collect()
}
