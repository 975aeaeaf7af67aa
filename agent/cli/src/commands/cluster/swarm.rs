//! `swarmer swarm`.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::consent;
use crate::terminal::output;
use swarmer_core::model::{MemberSummary, facts};
use swarmer_core::plan::swarm::EngineRole;
use swarmer_runtime::http_client::{Request, escape_path};
use swarmer_runtime::task::clock;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const ADOPTED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub(crate) enum SwarmCommand {
    /// Make the Swarm that a node's engine manages the cluster's (operators only).
    ///
    /// Needed only if somebody has made a Swarm by hand, and it lacks services of the cluster's own.
    Adopt {
        #[arg(value_name = "NODE")]
        node: String,
        /// Don't ask; needed where there is no terminal
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(command: &SwarmCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    let SwarmCommand::Adopt { node, yes } = command;
    consent::confirm(
        &format!("Make the Swarm of {node}'s engine the cluster's"),
        &[
            format!("All other engines leave the cluster's present Swarm and join that of {node}."),
            "Services that only the present one has are gone, with their networks and secrets."
                .to_owned(),
        ],
        *yes,
        connect.json(),
    )?;
    let path = format!("/v1/swarmer/swarm/adopt/{}", escape_path(node));
    connect::ask(&connect.operator()?, Request::put(&path, "")).await?;
    wait(node, connect).await?;
    match connect.json() {
        true => output::json(&json!({"adopted": true, "node": node})),
        false => output::line(&format!(
            "the Swarm of {node}'s engine is the cluster's now; `swarmer status --wait-healthy` waits for the others"
        )),
    }
}

fn manages(member: &MemberSummary) -> bool {
    member.status == "alive" && EngineRole::reported(&member.report) == Some(EngineRole::Manager)
}

/// Waits until the engine of `name` works as a manager.
async fn wait(name: &str, connect: &Connect<'_>) -> Result<(), Failure> {
    let begun = clock::now();
    let mut said = String::new();
    while clock::now().saturating_duration_since(begun) < ADOPTED_WITHIN {
        if let Ok((_, status)) = cluster_status::fetch(connect).await
            && let Some(member) = status
                .members
                .iter()
                .find(|member| member.name.eq_ignore_ascii_case(name))
        {
            if manages(member) {
                return Ok(());
            }
            said = member.reported(facts::SWARM);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::TimedOut {
        found: format!("{name} does not manage the cluster's Swarm yet: {said}"),
        next: format!("it goes on trying; `journalctl -u swarmer` on {name} says more"),
    })
}
