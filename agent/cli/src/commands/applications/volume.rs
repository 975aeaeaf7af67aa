//! `swarmer volume`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use super::registry::size;
use crate::client::connect::{self, Connect};
use crate::client::volumes::path;
use crate::failure::Failure;
use crate::terminal::consent;
use crate::terminal::output;
use crate::terminal::table::Table;
use swarmer_core::model::duration;
use swarmer_core::plan::volumes::{Backup, Kind, Summary};
use swarmer_runtime::http_client::{AgentClient, Request, escape};
use swarmer_runtime::task::clock;

const POLL: Duration = Duration::from_millis(200);
/// For so long the servers may not answer while a job runs.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub(crate) enum VolumeCommand {
    /// List the pinned volumes, or the copies of one.
    Ls { volume: Option<String> },
    /// Move a volume and its services to another node; they stop only for the last changes.
    Move {
        volume: String,
        /// Without one: any other node, however long the services must stop for it
        node: Option<String>,
    },
    /// Copy a volume now. The options also hold for its later copies.
    #[command(alias = "copy")]
    Backup(BackupArguments),
    /// Go on with a copy of a volume, and lose what was written since.
    Restore {
        volume: String,
        /// Its new home; otherwise the present one, or any if that is lost
        node: Option<String>,
        /// Not the newest copy, but the one with this id: `swarmer volume ls VOLUME` lists them
        #[arg(long, value_name = "ID")]
        copy: Option<String>,
        /// Don't ask; needed where there is no terminal
        #[arg(long)]
        yes: bool,
    },
    /// Print the password with which restic opens a volume's copies. Keep it outside the cluster.
    Key { volume: String },
    /// Forget a volume that is unused or lost, with its key and its copies in the cluster.
    Forget {
        volume: String,
        /// Don't ask; needed where there is no terminal
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct BackupArguments {
    volume: String,
    /// How often, as in 1h; at first 15m. `off` makes no copy, now or later
    #[arg(long, value_parser = interval)]
    every: Option<u64>,
    /// restic's repository for this volume alone: s3:HOST/BUCKET/NAME, sftp:USER@HOST:PATH, a folder below /mnt
    /// that all servers share; at first `cluster`
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// A variable of this shell that restic needs there, as AWS_SECRET_ACCESS_KEY; it is stored encrypted
    #[arg(long, value_name = "NAME", requires = "to", value_delimiter = ',')]
    env: Vec<String>,
    /// Run by sh in the service's container first, as for a dump into the volume; '' for none
    #[arg(long, value_name = "COMMAND")]
    before: Option<String>,
}

#[derive(Deserialize)]
struct History {
    copies: Vec<Backup>,
    repository: String,
}

fn interval(text: &str) -> Result<u64, duration::DurationError> {
    match text {
        "off" => Ok(0),
        _ => duration::parse(text).map(duration::millis),
    }
}

pub(crate) async fn run(command: &VolumeCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    let (client, json) = (connect.operator()?, connect.json());
    let to = |node: &Option<String>| format!("?to={}", escape(node.as_deref().unwrap_or_default()));
    let (volume, kind, path, body) = match command {
        VolumeCommand::Ls { volume } => return list(&client, volume.as_deref(), json).await,
        VolumeCommand::Key { volume } => {
            let found: Value = connect::read(&client, &path("-key", volume)).await?;
            return match json {
                true => output::json(&found),
                false => output::line(found["key"].as_str().unwrap_or_default()),
            };
        }
        VolumeCommand::Forget { volume, yes } => return forget(&client, volume, *yes, json).await,
        VolumeCommand::Move { volume, node } => (
            volume,
            Kind::Move,
            path("-move", volume) + &to(node),
            String::new(),
        ),
        VolumeCommand::Backup(copy) => (
            &copy.volume,
            Kind::Backup,
            path("-copy", &copy.volume),
            schedule(copy)?,
        ),
        VolumeCommand::Restore {
            volume,
            node,
            copy,
            yes,
        } => {
            let time = chosen(&client, volume, copy.as_deref()).await?;
            let cost = format!(
                "The copy is of {} UTC, {}: its services go on without what was written since, to this volume and those copied with it.",
                clock::utc(time),
                ago(time)
            );
            consent::confirm(&format!("Restore {volume}"), &[cost], *yes, json)?;
            let path = format!("{}{}&time={time}", path("-restore", volume), to(node));
            (volume, Kind::Restore, path, String::new())
        }
    };
    connect::ask(&client, Request::put(&path, body)).await?;
    let done = end(&client, volume, kind).await?;
    report(command, &done, json)
}

fn report(command: &VolumeCommand, done: &Summary, json: bool) -> Result<(), Failure> {
    let volume = &done.name;
    match (command, &done.newest) {
        (
            VolumeCommand::Move {
                node: Some(node), ..
            },
            _,
        ) if !node.eq_ignore_ascii_case(&done.home) && node.parse().ok() != done.node => {
            Err(Failure::not(
                format!(
                    "{volume} is on {}: somebody has asked for that meanwhile",
                    done.home
                ),
                "",
            ))
        }
        _ if json => output::json(done),
        (VolumeCommand::Backup(copy), _) if copy.every == Some(0) => {
            output::line(&format!("{volume} is not copied any more"))
        }
        (VolumeCommand::Backup(_), Some(copy)) => output::line(&format!(
            "{volume} is copied: {}, paused for {} ms",
            size(done.bytes.unwrap_or(0)),
            copy.paused
        )),
        _ => output::line(&format!("{volume} is on {}", done.home)),
    }
}

fn schedule(arguments: &BackupArguments) -> Result<String, Failure> {
    let mut env = BTreeMap::new();
    for name in &arguments.env {
        let shown = name.split('=').next().unwrap_or_default();
        let unset = |_| {
            Failure::usage(
                format!("{shown} is not set"),
                "export it; --env takes only its name",
            )
        };
        env.insert(name, std::env::var(name).map_err(unset)?);
    }
    let BackupArguments {
        every, to, before, ..
    } = arguments;
    Ok(json!({ "every": every, "to": to, "before": before, "env": env }).to_string())
}

/// The time of the copy with this id, or of the newest.
async fn chosen(client: &AgentClient, volume: &str, id: Option<&str>) -> Result<u64, Failure> {
    let history: History = connect::read(client, &path("", volume)).await?;
    let id = id.unwrap_or_default();
    let found = history
        .copies
        .iter()
        .rfind(|copy| copy.snapshot.starts_with(id));
    let none = || {
        let found = format!("{volume} has no copy {id}");
        Failure::not(
            found.trim_end(),
            format!("`swarmer volume ls {volume}` lists its copies"),
        )
    };
    found.map(|copy| copy.time).ok_or_else(none)
}

/// Waits for the job. The cluster goes on with it if this command ends.
async fn end(client: &AgentClient, volume: &str, kind: Kind) -> Result<Summary, Failure> {
    let mut heard = clock::now();
    loop {
        match connect::read::<Summary>(client, &path("", volume)).await {
            Ok(found) if found.doing == Some(kind) => heard = clock::now(),
            Ok(found) => {
                return match found.failures.get(&kind) {
                    None => Ok(found),
                    Some(failure) => Err(Failure::not(
                        format!("{volume} was not {}: {}", kind.participle(), failure.why),
                        "`swarmer volume ls` shows its home and its newest copy",
                    )),
                };
            }
            Err(Failure::Client(_) | Failure::Refused { status: 500.., .. })
                if heard.elapsed() < PATIENCE => {}
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn forget(client: &AgentClient, volume: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let found: Summary = connect::read(client, &path("", volume)).await?;
    let mut costs = vec![format!(
        "The key of {volume} and its copies in the cluster are deleted. Its folder stays on its node."
    )];
    let waiting = found.services.iter().filter(|_| found.blocked.is_some());
    costs.extend(waiting.map(|service| format!("{service} then starts with an empty volume.")));
    consent::confirm(&format!("Forget {volume}"), &costs, yes, json)?;
    connect::ask(client, Request::delete(&path("", volume))).await?;
    match json {
        true => output::json(&json!({ "forgotten": volume })),
        false => output::line(&format!("{volume} is forgotten")),
    }
}

fn ago(time: u64) -> String {
    duration::ago(clock::unix_millis().saturating_sub(time))
}

async fn list(client: &AgentClient, volume: Option<&str>, json: bool) -> Result<(), Failure> {
    let answer = connect::ask(client, Request::get(&path("", volume.unwrap_or_default()))).await?;
    let text = match volume {
        _ if json => output::pretty(&connect::parse::<Value>(&answer)?)?,
        Some(_) => copies(&connect::parse(&answer)?),
        None => volumes(&connect::parse::<Vec<Summary>>(&answer)?),
    };
    output::raw(text.as_bytes())
}

fn copies(history: &History) -> String {
    let place = Some(history.repository.as_str()).filter(|place| !place.is_empty());
    let mut table = Table::new(&["COPY", "TIME (UTC)", "PAUSED", "REPOSITORY"]);
    for copy in history.copies.iter().rev() {
        table.row([
            copy.snapshot.chars().take(8).collect(),
            clock::utc(copy.time),
            format!("{} ms", copy.paused),
            place.unwrap_or("cluster").to_owned(),
        ]);
    }
    table.render()
}

fn volumes(all: &[Summary]) -> String {
    if all.is_empty() {
        return "no volume is pinned: `swarmer deploy --pin FILE` pins those of a stack\n"
            .to_owned();
    }
    let mut table = Table::new(&[
        "VOLUME",
        "HOME",
        "SIZE",
        "NEWEST COPY",
        "EVERY",
        "SERVICES",
        "STATE",
    ]);
    for volume in all {
        let state = match (volume.doing, &volume.blocked, volume.failures.iter().next()) {
            (Some(kind), ..) => format!("being {}", kind.participle()),
            (_, Some(why), _) => why.clone(),
            (.., Some((kind, failure))) => format!("not {}: {}", kind.participle(), failure.why),
            _ => "ok".to_owned(),
        };
        table.row([
            volume.name.clone(),
            volume.home.clone(),
            volume.bytes.map(size).unwrap_or_default(),
            volume
                .newest
                .as_ref()
                .map_or("none".to_owned(), |copy| ago(copy.time)),
            match volume.every {
                0 => "off".to_owned(),
                every => duration::age(every),
            },
            Vec::from_iter(volume.services.clone()).join(","),
            state,
        ]);
    }
    table.render()
}
