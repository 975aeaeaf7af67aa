//! `swarmer stack`: the deploys that the cluster remembers.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::connect::{self, Connect};
use crate::client::poll;
use crate::client::stacks::StackClient;
use crate::failure::Failure;
use crate::terminal::consent;
use crate::terminal::output;
use crate::terminal::table::Table;
use swarmer_core::plan::deploys::DeploySummary;
use swarmer_runtime::http_client::{Request, escape_path};
use swarmer_runtime::task::clock;

#[derive(Subcommand)]
pub(crate) enum StackCommand {
    /// List the stacks, with the newest deploy of each (operators only).
    Ls,
    /// List the last deploys of a stack: who, when, and what changed (operators only).
    History {
        #[arg(value_name = "STACK")]
        name: String,
    },
    /// Go back to an earlier deploy, and say first what changes (operators only).
    ///
    /// Jobs don't run again, and secrets and the number of replicas stay as they are today. Data in volumes
    /// never goes back.
    Back(Back),
    /// Remove a stack with its networks, configs and secrets; its volumes stay (operators only).
    Rm {
        #[arg(value_name = "STACK")]
        name: String,
        /// Don't ask; needed where there is no terminal
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct Back {
    #[arg(value_name = "STACK")]
    name: String,
    /// As `swarmer stack history` has it; otherwise the last one before that ran
    #[arg(value_name = "DEPLOY")]
    number: Option<u64>,
    /// Run its jobs again
    #[arg(long)]
    jobs: bool,
    /// Take the secrets of then, too
    #[arg(long)]
    secrets: bool,
    /// Remove services that came later
    #[arg(long)]
    prune: bool,
    /// Only say what would change
    #[arg(long)]
    dry_run: bool,
    /// Don't ask; needed where there is no terminal
    #[arg(long)]
    yes: bool,
    /// Don't wait until all instances run
    #[arg(long)]
    detach: bool,
    /// How long to wait, as in 90s or 2m
    #[arg(long, default_value = "10m")]
    timeout: String,
}

#[derive(Deserialize, Serialize)]
struct Listed {
    services: u64,
    newest: Option<DeploySummary>,
}

pub(crate) async fn run(command: &StackCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        StackCommand::Ls => list(connect).await,
        StackCommand::History { name } => history(name, connect).await,
        StackCommand::Back(back) => go_back(back, connect).await,
        StackCommand::Rm { name, yes } => remove(name, *yes, connect).await,
    }
}

async fn list(connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.operator()?;
    let stacks: BTreeMap<String, Listed> = connect::read(&client, "/v1/swarmer/stacks/").await?;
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
            of(|deploy| deploy.state.clone()),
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
        return output::line(&format!("the cluster remembers no deploy of {name}"));
    }
    // As in a log, the newest is the nearest to the prompt.
    deploys.reverse();
    let mut table = Table::new(&["DEPLOY", "WHEN (UTC)", "BY", "STATE", "WHAT"]);
    for deploy in deploys {
        let back = deploy.back_to.map(|number| format!("back to {number}"));
        let what: Vec<String> = back
            .into_iter()
            .chain(deploy.error)
            .chain(deploy.changes)
            .collect();
        table.row([
            deploy.number.to_string(),
            clock::utc(deploy.time),
            deploy.by,
            deploy.state,
            what.join("; "),
        ]);
    }
    output::raw(table.render().as_bytes())
}

async fn go_back(back: &Back, connect: &Connect<'_>) -> Result<(), Failure> {
    let timeout = poll::timeout(&back.timeout)?;
    let stack = StackClient::new(connect, &back.name, timeout)?;
    let mut query = match back.number {
        Some(number) => format!("back={number}"),
        None => "back".to_owned(),
    };
    for (wanted, name) in [
        (back.jobs, "&jobs"),
        (back.secrets, "&secrets"),
        (back.prune, "&prune"),
    ] {
        if wanted {
            query.push_str(name);
        }
    }
    let mut body = json!({});
    let plan = stack.plan(&query, &mut body).await?;
    stack.show(&plan, None)?;
    if back.dry_run {
        return match connect.json() {
            true => output::json(&plan),
            false => Ok(()),
        };
    }
    consent::confirm("Go back", &[], back.yes, connect.json())?;
    // Somebody may have deployed in the meantime.
    let number = plan.back_to.unwrap_or_default();
    let query = query.replacen(
        "back",
        &format!("back={number}"),
        usize::from(back.number.is_none()),
    );
    let plan = stack.begin(&query, &body).await?;
    stack.finish(&plan, back.detach).await?;
    match connect.json() {
        true => output::json(&plan),
        false => output::line(&format!("{} is back at deploy {number}", back.name)),
    }
}

async fn remove(name: &str, yes: bool, connect: &Connect<'_>) -> Result<(), Failure> {
    let costs = [
        "All its services stop, and its networks, configs and secrets are gone. Volumes stay on their nodes."
            .to_owned(),
        format!("For 30 days `swarmer stack back {name}` brings it back."),
    ];
    consent::confirm(&format!("Remove {name}"), &costs, yes, connect.json())?;
    let path = format!("/v1/swarmer/stacks/{}", escape_path(name));
    let answer = connect::ask(&connect.operator()?, Request::delete(&path)).await?;
    let removed: Vec<String> = connect::parse(&answer)?;
    match connect.json() {
        true => output::json(&removed),
        false => output::line(&format!("{name} is removed: {}", removed.join(", "))),
    }
}
