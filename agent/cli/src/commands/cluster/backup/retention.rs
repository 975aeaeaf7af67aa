//! `swarmer backup retention`.

use clap::{ArgAction::SetTrue, Args, ValueEnum};
use serde_json::json;
use swarmer_plan::volumes::{Retention, RetentionSettings};
use swarmer_runtime::http_client::AgentClient;

use super::Table;
use crate::client::connect;
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;

const PATH: &str = "/v1/swarmer/backup-retention";

#[derive(Args)]
pub struct Arguments {
    /// The backups whose retention is changed
    backups: Option<Backups>,
    /// Keep the last backup of this many hours
    #[arg(long, value_name = "N", requires = "backups")]
    hourly: Option<usize>,
    /// Keep the last backup of this many days
    #[arg(long, value_name = "N", requires = "backups")]
    daily: Option<usize>,
    /// Keep the last backup of this many weeks
    #[arg(long, value_name = "N", requires = "backups")]
    weekly: Option<usize>,
    /// Keep the last backup of this many months
    #[arg(long, value_name = "N", requires = "backups")]
    monthly: Option<usize>,
    /// Do not ask for confirmation. Required for a shorter retention when there is no terminal
    #[arg(long, action = SetTrue)]
    yes: Consent,
}

#[derive(Clone, Copy, ValueEnum)]
enum Backups {
    Volumes,
    Offsite,
}

pub(super) async fn run(
    arguments: &Arguments,
    client: &AgentClient,
    json: bool,
) -> Result<(), Failure> {
    let mut settings: RetentionSettings = connect::read(client, PATH).await?;
    let (key, old) = match arguments.backups {
        Some(Backups::Offsite) => ("offsite", settings.offsite.unwrap_or_default()),
        _ => ("volumes", settings.volumes.unwrap_or_default()),
    };
    let new = Retention {
        hourly: arguments.hourly.unwrap_or(old.hourly),
        daily: arguments.daily.unwrap_or(old.daily),
        weekly: arguments.weekly.unwrap_or(old.weekly),
        monthly: arguments.monthly.unwrap_or(old.monthly),
    };
    if new
        .counts()
        .iter()
        .zip(old.counts())
        .any(|(new, old)| *new < old)
    {
        let cost = "The next backup deletes the older ones that the new retention does not keep."
            .to_owned();
        arguments
            .yes
            .confirm("Shorten the retention", &[cost], json)?;
    }
    if new != old {
        settings =
            connect::parse(&connect::put(client, PATH, json!({ key: new }).to_string()).await?)?;
    }
    if json {
        return output::json(&settings);
    }
    let mut table = Table::new(&["BACKUPS", "HOURLY", "DAILY", "WEEKLY", "MONTHLY"]);
    for (name, retention) in [("volumes", settings.volumes), ("offsite", settings.offsite)] {
        let [hourly, daily, weekly, monthly] = retention
            .unwrap_or_default()
            .counts()
            .map(|count| count.to_string());
        table.row([name.to_owned(), hourly, daily, weekly, monthly]);
    }
    output::raw(table.render().as_bytes())
}
