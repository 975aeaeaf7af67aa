//! `swarmer volume adopt`: takes over the backup repository that a volume had in another cluster.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use swarmer_api::responses::VolumeDetails;
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::task::clock;

use crate::client::connect;
use crate::client::volumes::{environment, path};
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;

const KEY_VARIABLE: &str = "RESTIC_PASSWORD";
/// The server runs several restic commands before it answers.
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Args)]
pub struct AdoptArguments {
    /// The name of the volume in this cluster
    pub(super) volume: String,
    /// The restic repository, as it was given to `swarmer volume backup --to`. Its key is read from RESTIC_PASSWORD
    #[arg(value_name = "URL")]
    repository: String,
    /// Pass this environment variable to restic, such as AWS_SECRET_ACCESS_KEY. Its value is stored encrypted
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    env: Vec<String>,
    #[command(flatten)]
    yes: Consent,
}

pub(super) async fn run(
    client: AgentClient,
    arguments: &AdoptArguments,
    json: bool,
) -> Result<(), Failure> {
    let volume = &arguments.volume;
    let key = std::env::var(KEY_VARIABLE).map_err(|_| {
        Failure::usage(
            format!("the environment variable {KEY_VARIABLE} is not set"),
            "Set it to the key that `swarmer volume key` printed in the former cluster.",
        )
    })?;
    let body =
        json!({ "to": arguments.repository, "env": environment(&arguments.env)?, "key": key });
    let before: VolumeDetails = connect::read(&client, &path("", volume)).await?;
    let mut effects = vec![
        "This cluster becomes the repository's owner. Continue only if the cluster that wrote it is gone.".to_owned(),
        format!("Its snapshots become the backups of {volume}, and expire by the usual retention rules."),
    ];
    if !before.backups.is_empty() {
        effects.push(format!(
            "The present backups of {volume} are no longer listed."
        ));
    }
    arguments.yes.confirm(
        &format!("Adopt the repository for {volume}"),
        &effects,
        json,
    )?;
    let client = client.with_timeout(TIMEOUT);
    let answer = connect::put(&client, &path("-adopt", volume), body.to_string()).await?;
    let adopted: VolumeDetails = connect::parse(&answer)?;
    match adopted.backups.last() {
        Some(newest) if !json => output::line(&format!(
            "{volume} is now backed up to {}. Adopted backups: {}, the newest from {} UTC.\n\
             The volume's data is unchanged. To restore that backup: swarmer volume restore {volume} --backup {}",
            adopted.repository,
            adopted.backups.len(),
            clock::utc(newest.time),
            newest.snapshot.chars().take(8).collect::<String>()
        )),
        _ => output::json(&adopted),
    }
}
