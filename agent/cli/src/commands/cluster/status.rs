//! `swarmer status`.

use std::time::Duration;

use clap::Args;

use crate::client::cluster_status::{self, has_leader};
use crate::client::connect::Connect;
use crate::client::poll;
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::status_text;
use swarmer_core::model::{ClusterStatus, Finding};
use swarmer_core::plan::health;
use swarmer_node::peers::reach;
use swarmer_runtime::task::clock;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(crate) struct Arguments {
    /// A cluster that you are logged in to, instead of this node's
    #[arg(value_name = "STACK:DC")]
    of: Option<String>,
    /// Wait until nothing fails, and say meanwhile what does: after a node was replaced, until the
    /// new one votes and its Docker Engine works in the Swarm. Exits with 3 after the time-out
    #[arg(long)]
    wait_healthy: bool,
    /// How many machines there should be: a removed one is soon forgotten, and its successor may
    /// not have started yet
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// How long to wait, as in 90s or 2m
    #[arg(long, default_value = "10m", requires = "wait_healthy")]
    timeout: String,
    /// Show the status again whenever it changes
    #[arg(long, conflicts_with = "wait_healthy")]
    watch: bool,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let connect = connect.to(arguments.of.as_ref());
    if arguments.watch {
        return watch(arguments, &connect).await;
    }
    let status = match arguments.wait_healthy {
        true => wait(arguments, &connect).await?,
        false => fetch(arguments, &connect).await?,
    };
    output::raw(render(&status, &connect).await?.as_bytes())
}

async fn fetch(arguments: &Arguments, connect: &Connect<'_>) -> Result<ClusterStatus, Failure> {
    let (_, mut status) = cluster_status::fetch(connect).await?;
    let missing = arguments
        .nodes
        .filter(|_| has_leader(&status))
        .and_then(|nodes| health::missing_machines(&status, nodes));
    if let Some(missing) = missing {
        status.findings.insert(0, missing);
    }
    Ok(status)
}

async fn render(status: &ClusterStatus, connect: &Connect<'_>) -> Result<String, Failure> {
    if connect.json() {
        return output::pretty(status);
    }
    // Without a leader, the members are probed from here.
    let answering = match has_leader(status) {
        true => None,
        false => Some(reach::answering(&status.members).await),
    };
    Ok(status_text::render(status, answering.as_deref()))
}

async fn watch(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let mut shown = String::new();
    loop {
        let text = match fetch(arguments, connect).await {
            Ok(status) => render(&status, connect).await?,
            Err(failure) => format!("{failure}\n"),
        };
        if text != shown {
            output::screen(&text)?;
            shown = text;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn wait(arguments: &Arguments, connect: &Connect<'_>) -> Result<ClusterStatus, Failure> {
    let timeout = poll::timeout(&arguments.timeout)?;
    let begun = clock::now();
    let mut said = String::new();
    loop {
        let waiting = match fetch(arguments, connect).await {
            Ok(status) => match &health::in_the_way(&status)[..] {
                [] => return Ok(status),
                findings => sentence(findings),
            },
            Err(failure @ (Failure::Client(_) | Failure::Refused { .. })) => failure.to_string(),
            Err(failure) => return Err(failure),
        };
        if clock::now().saturating_duration_since(begun) >= timeout {
            return Err(Failure::TimedOut {
                found: format!("not healthy after {}: {waiting}", arguments.timeout),
                next: "`swarmer status` says what each finding costs, and what to do".to_owned(),
            });
        }
        if waiting != said {
            eprintln!("waiting: {waiting}");
            said = waiting;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `s2 is silent; s3 is not a Swarm manager yet`.
fn sentence(findings: &[Finding]) -> String {
    let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
    lines.join("; ")
}
