//! `swarmer agent-whole`: the unit that installs a new package of the agent asks whether it works.

use clap::Args;
use serde::Deserialize;

use crate::client::connect::{self, Connect};
use crate::client::poll::{self, Poll};
use crate::failure::Failure;

#[derive(Args)]
pub(crate) struct Arguments {
    /// How long to wait
    #[arg(long, value_name = "TIME", default_value = "10m")]
    timeout: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    not_whole: String,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.operator()?;
    let poll = async || {
        let answer: Answer = connect::read(&client, "/v1/swarmer/upgrade/package").await?;
        Ok(match answer.not_whole.is_empty() {
            true => Poll::Done(()),
            false => Poll::Waiting(answer.not_whole),
        })
    };
    let timed_out = |why| Failure::not(why, "Run `journalctl -u swarmer` for details.");
    poll::until(Some(poll::timeout(&arguments.timeout)?), poll, timed_out).await
}
