//! `swarmer leave`.

use clap::Args;
use serde_json::json;

use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;
use swarmer_core::model::Price;
use swarmer_runtime::http_client::Request;

const PATH: &str = "/v1/swarmer/leave";

#[derive(Args)]
pub(crate) struct Arguments {
    /// Its name; as root on a node: that node
    #[arg(value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = match (&arguments.node, connect.is_from_outside()) {
        (Some(node), true) => cluster_status::connect_to(node, connect).await?,
        (None, true) => {
            return Err(Failure::usage(
                "which node shall leave?",
                "name it: `swarmer leave NODE`; `swarmer members` lists them",
            ));
        }
        (_, false) => connect.operator()?,
    };
    let price = connect::read::<Price>(&client, PATH).await;
    let price = price.map_err(|failure| match (failure, &arguments.node) {
        (Failure::Client(error), Some(node)) => Failure::not(
            format!("{node} can't be asked to leave: {error}"),
            format!("if it will not come back: `swarmer members remove {node}`"),
        ),
        (failure, _) => failure,
    })?;
    let name = &price.node;
    if let Some(node) = &arguments.node
        && !node.eq_ignore_ascii_case(name)
    {
        return Err(Failure::not(
            format!("this is {name}, not {node}"),
            format!(
                "run it on {node}, or log in: `swarmer login ADDRESS`, then `swarmer leave {node} --cluster STACK:DC`"
            ),
        ));
    }
    let act = format!("Let {name} leave the cluster for good");
    let accepted = arguments.consent.to(&act, &price, connect.json())?;
    connect::ask(&client, Request::put(&format!("{PATH}{accepted}"), "")).await?;
    match connect.json() {
        true => output::json(&json!({"leaving": name})),
        false => output::line(&format!(
            "{name} is leaving: its services go first, then its vote, then its membership; `swarmer members` elsewhere shows it"
        )),
    }
}
