//! `swarmer stack`: the deploys that the cluster remembers.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::client::connect::{self, Connect};
use crate::client::poll;
use crate::client::stacks::StackClient;
use crate::failure::Failure;
use crate::terminal::consent;
use crate::terminal::output;
use crate::terminal::table::Table;
use swarmer_core::plan::deploys::DeploySummary;
use swarmer_node::http::responses::StackSummary;
use swarmer_runtime::http_client::{Request, escape_path};
use swarmer_runtime::task::clock;

#[derive(Subcommand)]
pub(crate) enum StackCommand {
    /// List the stacks and their latest deploys
    Ls,
    /// List the recent deploys of a stack: who deployed, when, and what changed
    History {
        /// The name of the stack
        #[arg(value_name = "STACK")]
        name: String,
    },
    /// Roll a stack back to an earlier deploy
    ///
    /// The changes are shown first. By default, jobs do not run again, and secrets and replica counts keep
    /// their current values. Data in volumes is never rolled back.
    #[command(alias = "back")]
    Rollback(Rollback),
    /// Remove a stack with its networks, configs and secrets. Its volumes are kept
    Rm {
        /// The name of the stack
        #[arg(value_name = "STACK")]
        name: String,
        /// Do not ask for confirmation. Required when there is no terminal
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct Rollback {
    /// The name of the stack
    #[arg(value_name = "STACK")]
    name: String,
    /// The deploy to roll back to, by its number in `swarmer stack history`. Default: the previous successful one
    #[arg(value_name = "DEPLOY")]
    number: Option<u64>,
    /// Also rerun the jobs of the deploy that you roll back to
    #[arg(long)]
    jobs: bool,
    /// Also restore that deploy's secrets
    #[arg(long)]
    secrets: bool,
    /// Remove services that were added after the earlier deploy
    #[arg(long)]
    prune: bool,
    /// Show what would change, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation. Required when there is no terminal
    #[arg(long)]
    yes: bool,
    /// Do not wait until all replicas are running
    #[arg(long)]
    detach: bool,
    /// How long to wait, such as 90s or 2m
    #[arg(long, default_value = "10m")]
    timeout: String,
}

pub(crate) async fn run(command: &StackCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        StackCommand::Ls => list(connect).await,
        StackCommand::History { name } => history(name, connect).await,
        StackCommand::Rollback(rollback) => roll_back(rollback, connect).await,
        StackCommand::Rm { name, yes } => remove(name, *yes, connect).await,
    }
}

/// The API's states are released, so they are translated here.
fn state(deploy: &DeploySummary) -> &str {
    match deploy.state.as_str() {
        "wanted" => "pending",
        other => other,
    }
}

async fn list(connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.operator()?;
    let stacks: BTreeMap<String, StackSummary> =
        connect::read(&client, "/v1/swarmer/stacks/").await?;
    if connect.json() {
        return output::json(&stacks);
    }
    let mut table = Table::new(&["STACK", "SERVICES", "DEPLOY", "WHEN (UTC)", "BY", "STATE"]);
    for (name, stack) in stacks {
        let newest = stack.newest.as_ref();
        let of = |what: fn(&DeploySummary) -> String| newest.map(what).unwrap_or_default();
        table.row([
            name,
            stack.services.to_string(),
            of(|deploy| deploy.number.to_string()),
            of(|deploy| clock::utc(deploy.time)),
            of(|deploy| deploy.by.clone()),
            of(|deploy| state(deploy).to_owned()),
        ]);
    }
    output::raw(table.render().as_bytes())
}

async fn history(name: &str, connect: &Connect<'_>) -> Result<(), Failure> {
    let path = format!("/v1/swarmer/stacks/{}", escape_path(name));
    let mut deploys: Vec<DeploySummary> = connect::read(&connect.operator()?, &path).await?;
    if connect.json() {
        return output::json(&deploys);
    }
    if deploys.is_empty() {
        return output::line(&format!("The cluster has no recorded deploys of {name}."));
    }
    // As in a log, the newest is the nearest to the prompt.
    deploys.reverse();
    let mut table = Table::new(&["DEPLOY", "WHEN (UTC)", "BY", "STATE", "CHANGES"]);
    for deploy in deploys {
        let state = state(&deploy).to_owned();
        let back = deploy.back_to.map(|number| format!("rollback to {number}"));
        let what: Vec<String> = back
            .into_iter()
            .chain(deploy.error)
            .chain(deploy.changes)
            .collect();
        table.row([
            deploy.number.to_string(),
            clock::utc(deploy.time),
            deploy.by,
            state,
            what.join("; "),
        ]);
    }
    output::raw(table.render().as_bytes())
}

async fn roll_back(rollback: &Rollback, connect: &Connect<'_>) -> Result<(), Failure> {
    let timeout = poll::timeout(&rollback.timeout)?;
    let stack = StackClient::new(connect, &rollback.name, timeout)?;
    let mut query = match rollback.number {
        Some(number) => format!("back={number}"),
        None => "back".to_owned(),
    };
    for (wanted, name) in [
        (rollback.jobs, "&jobs"),
        (rollback.secrets, "&secrets"),
        (rollback.prune, "&prune"),
    ] {
        if wanted {
            query.push_str(name);
        }
    }
    let mut body = json!({});
    let plan = stack.plan(&query, &mut body).await?;
    stack.show(&plan, None)?;
    if rollback.dry_run {
        return match connect.json() {
            true => output::json(&plan),
            false => Ok(()),
        };
    }
    consent::confirm("Roll back", &[], rollback.yes, connect.json())?;
    // Somebody may have deployed in the meantime.
    let number = plan.back_to.unwrap_or_default();
    let query = query.replacen(
        "back",
        &format!("back={number}"),
        usize::from(rollback.number.is_none()),
    );
    let plan = stack.begin(&query, &body).await?;
    stack.finish(&plan, rollback.detach).await?;
    match connect.json() {
        true => output::json(&plan),
        false => output::line(&format!(
            "{} was rolled back to deploy {number}",
            rollback.name
        )),
    }
}

async fn remove(name: &str, yes: bool, connect: &Connect<'_>) -> Result<(), Failure> {
    let costs = [
        "All its services stop, and its networks, configs and secrets are deleted. Volumes stay on their nodes."
            .to_owned(),
        format!("For 30 days, `swarmer stack rollback {name}` can restore the stack."),
    ];
    consent::confirm(&format!("Remove {name}"), &costs, yes, connect.json())?;
    let path = format!("/v1/swarmer/stacks/{}", escape_path(name));
    let answer = connect::ask(&connect.operator()?, Request::delete(&path)).await?;
    let removed: Vec<String> = connect::parse(&answer)?;
    match connect.json() {
        true => output::json(&removed),
        false => output::line(&format!("Removed the stack {name}: {}", removed.join(", "))),
    }
}
