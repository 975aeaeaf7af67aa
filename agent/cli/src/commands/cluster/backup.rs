//! `swarmer backup`: the off-site backup of the whole cluster.

mod retention;

use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};
use swarmer_core::model::{duration, size};
use swarmer_plan::offsite::Details;
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::task::clock;

use crate::client::connect::{self, Connect};
use crate::client::poll::{self, Poll};
use crate::client::volumes::environment;
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;
use crate::terminal::table::Table;

const BACKUP: &str = "/v1/swarmer/backup";

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Back up the whole cluster to a restic repository, now and then every hour. Prints the recovery key
    To {
        /// s3:HOST/BUCKET/NAME, sftp:USER@HOST:PATH, or a directory below /mnt that all servers share
        url: String,
        /// Pass this environment variable to restic, such as AWS_SECRET_ACCESS_KEY. Its value is stored encrypted
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        env: Vec<String>,
        /// The interval between backups, such as 6h (initially 1h)
        #[arg(long, value_name = "INTERVAL", value_parser = interval)]
        every: Option<u64>,
    },
    /// List the off-site backups
    Ls,
    /// Back up the pinned volumes, and then make an off-site backup
    Now,
    /// Read all data of the repository, and check that the newest backup can be restored
    Verify,
    /// Show or set how long volume backups and off-site backups are kept
    Retention(retention::Arguments),
    /// Print the recovery key. Store it outside the cluster
    Key,
    /// Stop making off-site backups. The repository and the recovery key are kept
    Off {
        #[command(flatten)]
        yes: Consent,
    },
}

#[derive(Deserialize)]
struct Accepted {
    id: u64,
}

#[derive(Deserialize)]
struct Key {
    key: String,
}

fn interval(text: &str) -> Result<u64, duration::DurationError> {
    duration::parse(text).map(duration::millis)
}

/// Formats an interval as `--every` takes it, such as `1h` or `90m`.
fn interval_text(millis: u64) -> String {
    match millis {
        _ if millis.is_multiple_of(3_600_000) => format!("{}h", millis / 3_600_000),
        _ if millis.is_multiple_of(60_000) => format!("{}m", millis / 60_000),
        _ => format!("{}s", millis / 1000),
    }
}

pub(crate) async fn run(command: &BackupCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.operator()?;
    let json = connect.json();
    match command {
        BackupCommand::To { url, env, every } => {
            let body = json!({ "to": url, "every": every, "env": environment(env)? });
            configure(&client, &body, json).await
        }
        BackupCommand::Retention(arguments) => retention::run(arguments, &client, json).await,
        BackupCommand::Ls => list(&client, json).await,
        BackupCommand::Now => {
            let (details, lines) = back_up(&client).await?;
            report(&details, &lines, json)
        }
        BackupCommand::Verify => {
            let doing = "Reading all data of the off-site backup";
            let failed = "the off-site backup failed its verification";
            let (details, lines) =
                request(&client, "-verify", String::new(), doing, failed).await?;
            report(&details, &lines, json)
        }
        BackupCommand::Key => {
            let key = key(&client).await?;
            output::json_or_line(json, &json!({ "key": key }), &key)
        }
        BackupCommand::Off { yes } => turn_off(&client, *yes, json).await,
    }
}

async fn key(client: &AgentClient) -> Result<String, Failure> {
    let Key { key } = connect::read_anyway(client, &format!("{BACKUP}-key")).await?;
    Ok(key)
}

/// Sends a request to the route with the suffix `act`, and waits for the leader's answer.
async fn request(
    client: &AgentClient,
    act: &str,
    body: String,
    doing: &str,
    failed: &str,
) -> Result<(Details, Vec<String>), Failure> {
    let accepted = connect::put(client, &format!("{BACKUP}{act}"), body).await?;
    let Accepted { id } = connect::parse(&accepted)?;
    let poll = async || {
        let details: Details = connect::read(client, BACKUP).await?;
        if details.waiting.contains(&id) {
            return Ok(Poll::Waiting(doing.to_owned()));
        }
        let answer = details
            .answers
            .iter()
            .find(|answer| answer.id == id)
            .cloned();
        let next = "Run `swarmer backup ls` to see the result.";
        let answer =
            answer.ok_or_else(|| Failure::new("the cluster no longer knows this request", next))?;
        match answer.error {
            Some(why) => Err(Failure::new(format!("{failed}: {why}"), "")),
            None => Ok(Poll::Done((details, answer.lines))),
        }
    };
    let next =
        "The cluster continues in the background. Run `swarmer backup ls` to see the result.";
    poll::until_done(poll, next).await
}

async fn back_up(client: &AgentClient) -> Result<(Details, Vec<String>), Failure> {
    let doing = "Backing up the cluster";
    let failed = "the off-site backup failed";
    request(client, "-now", String::new(), doing, failed).await
}

/// The key is printed before the first backup, which may be long, be interrupted or fail.
async fn configure(client: &AgentClient, body: &Value, json: bool) -> Result<(), Failure> {
    let doing = "Opening the repository";
    let failed = "the setting was not saved";
    let (details, _) = request(client, "", body.to_string(), doing, failed).await?;
    let summary = &details.summary;
    let key = key(client).await?;
    if json {
        output::json(&json!({ "to": summary.to, "every": summary.every, "key": key }))?
    } else {
        output::line(&format!(
            "The cluster is backed up to {} every {}.\n\nRecovery key: {key}\n\n\
             Store the URL, its credentials and this key outside the cluster. Nobody can restore without them.\n",
            summary.to,
            interval_text(summary.every)
        ))?
    }
    let (details, lines) = back_up(client).await?;
    if !json {
        output::line(&lines.join("\n"))?;
    }
    check_health(&details)
}

fn report(details: &Details, lines: &[String], json: bool) -> Result<(), Failure> {
    let text = lines.join("\n");
    let result = json!({ "backup": details.backups.last(), "report": lines });
    output::json_or_line(json, &result, &text)?;
    check_health(details)
}

/// A backup that may not restore completely is no success.
fn check_health(details: &Details) -> Result<(), Failure> {
    let health = &details.summary.health;
    if let Some(failure) = &health.maintenance_failure {
        let why = &failure.why;
        output::note(&format!(
            "The repository could not be verified or cleaned up: {why}."
        ));
    }
    let problem = match &health.damage {
        Some(damage) => format!("the repository is damaged: {}", damage.why),
        None if health.gaps.is_empty() => return Ok(()),
        None => "the newest off-site backup is incomplete".to_owned(),
    };
    Err(Failure::new(
        problem,
        "Run `swarmer status` for the next step.",
    ))
}

async fn list(client: &AgentClient, json: bool) -> Result<(), Failure> {
    let Details {
        summary, backups, ..
    } = connect::read_anyway(client, BACKUP).await?;
    if json {
        let to = summary.to;
        let every = summary.every;
        let health = summary.health;
        return output::json(
            &json!({ "to": to, "every": every, "health": health, "backups": backups }),
        );
    }
    if summary.to.is_empty() {
        return output::line(
            "The cluster has no off-site backup. Set it up with `swarmer backup to URL`.",
        );
    }
    let mut table = Table::new(&["BACKUP", "TIME (UTC)", "SIZE", "STATE"]);
    for backup in backups.iter().rev() {
        let state = match (backup.is_whole(), &summary.health.damage) {
            (false, _) => "incomplete",
            (true, Some(_)) => "may be damaged",
            (true, None) => "ok",
        };
        table.row([
            backup.snapshot.chars().take(8).collect(),
            clock::utc(backup.time),
            size(backup.bytes),
            state.to_owned(),
        ]);
    }
    let every = interval_text(summary.every);
    output::line(&format!("Backups in {}, every {every}:", summary.to))?;
    output::raw(table.render().as_bytes())?;
    if let Some(failure) = &summary.health.failure {
        output::note(&format!("The last backup failed: {}.", failure.why));
    }
    Ok(())
}

async fn turn_off(client: &AgentClient, yes: Consent, json: bool) -> Result<(), Failure> {
    let details: Details = connect::read_anyway(client, BACKUP).await?;
    let to = details.summary.to;
    if !to.is_empty() {
        let effects = [
            "If all machines are lost, everything since the last off-site backup is lost too."
                .to_owned(),
            format!("The backups in {to} stay, and `swarmer backup key` still prints their key."),
        ];
        yes.confirm("Turn off the off-site backup", &effects, json)?;
    }
    connect::delete(client, BACKUP).await?;
    output::json_or_line(json, &json!({ "to": "" }), "The off-site backup is off.")
}
