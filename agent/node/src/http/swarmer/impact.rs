//! What an operator's act costs now, and whether the request accepts that.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_api::reach;
use swarmer_core::model::cluster_status::ClusterStatus;
use swarmer_core::model::{Impact, Lenient, MemberStatus, NodeId};
use swarmer_core::state::State;
use swarmer_http::base::{Problem, Request};
use swarmer_plan::health;
use swarmer_plan::membership::expected_servers;
use swarmer_plan::membership::removal::{self, Removal};
use swarmer_runtime::task::clock;

use super::cluster_status::{cluster_status, current_status};
use crate::http::Api;

/// The agents register these themselves, on another node if need be.
const AGENTS_OWN: [&str; 2] = ["consul", "registry"];
/// Whatever the length of a lease, a working server renews it within this time.
const RENEWS_WITHIN: Duration = Duration::from_secs(3);
/// An election ends within this time, and a busy server that has missed a renewal has its lease again.
const RECOVERS_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);

pub(crate) async fn of_removal(api: &Api, node: &str, how: Removal) -> Impact {
    settled(|| of_removal_now(api, node, how)).await
}

/// Reports a loss of the quorum only if it lasts, so that an election does not lead an operator to `--force quorum`.
async fn settled<F: Future<Output = Impact>>(assess: impl Fn() -> F) -> Impact {
    let deadline = clock::now() + RECOVERS_WITHIN;
    loop {
        let impact = assess().await;
        if !removal::loses_quorum(&impact) || clock::now() >= deadline {
            return impact;
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn of_removal_now(api: &Api, node: &str, how: Removal) -> Impact {
    let mut status = current_status(api).await;
    let asked = clock::now();
    let mut waited = Duration::ZERO;
    // A server that died a moment ago still has its lease, and a blank one may answer at its address (L6).
    let is_server = status.servers().any(|server| server.name == node);
    let unconfirmed = |status: &ClusterStatus, waited| -> Vec<NodeId> {
        let names = health::unconfirmed(status, waited);
        let servers = status.servers().filter(|member| member.name != node);
        let unheard = servers.filter(|server| {
            is_server && status.problem.is_none() && names.contains(&server.name.as_str())
        });
        unheard.map(|server| server.id).collect()
    };
    while !unconfirmed(&status, waited).is_empty() && waited < RENEWS_WITHIN {
        tokio::time::sleep(POLL).await;
        waited = asked.elapsed();
        status = current_status(api).await;
    }
    let unconfirmed = unconfirmed(&status, waited);
    let answering = reach::answering(&status).await;
    for (member, answers) in status.members.iter_mut().zip(answering) {
        let is_lost = !answers
            || unconfirmed.contains(&member.id)
            || status.rolled_back.contains_key(&member.name);
        if is_lost && member.is_server() && member.status == MemberStatus::Alive {
            member.status = Lenient::Known(MemberStatus::Lapsed);
        }
    }
    let state = api.store().state();
    let mut impact = removal::impact(&status, node, &only_on(&state, node), how);
    let member = status.member_named(node);
    impact.costs.extend(
        member.and_then(|member| health::zone::ZoneHealth::of(&status).removal_cost(member)),
    );
    impact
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn r11_only_a_lasting_loss_of_the_quorum_is_reported() {
        for (loss, seconds, reported) in [
            ("quorum", 2, None),
            ("quorum", 60, Some("quorum")),
            ("cluster", 2, Some("cluster")),
        ] {
            let begun = clock::now();
            let impact = settled(|| async {
                Impact {
                    node: "s1".into(),
                    costs: Vec::new(),
                    loses: ((clock::now() - begun).as_secs() < seconds).then(|| loss.to_owned()),
                }
            });
            assert_eq!(
                impact.await.loses.as_deref(),
                reported,
                "{loss} for {seconds} s"
            );
        }
    }
}
