//! `swarmer agent-whole`: the unit that installs a new package of the agent asks whether it works.

use std::time::Duration;

use clap::Args;
use serde::Deserialize;

use crate::client::connect::{self, Connect};
use crate::client::poll::timeout as duration;
use crate::failure::Failure;
use swarmer_runtime::task::clock;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(crate) struct Arguments {
    /// How long it may take
    #[arg(long, value_name = "TIME", default_value = "10m")]
    timeout: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    not_whole: String,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let (begun, within) = (clock::now(), duration(&arguments.timeout)?);
    let client = connect.operator()?;
    loop {
        let answer = connect::read::<Answer>(&client, "/v1/swarmer/upgrade/package").await;
        let why = match answer {
            Ok(answer) if answer.not_whole.is_empty() => return Ok(()),
            Ok(answer) => Failure::not(answer.not_whole, "`journalctl -u swarmer` says more"),
            Err(failure) => failure,
        };
        if clock::now() - begun >= within {
            return Err(why);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
