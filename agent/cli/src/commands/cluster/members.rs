//! `swarmer members`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::consent::{Consent, confirm};
use crate::terminal::output;
use crate::terminal::status_text;
use crate::terminal::table::Table;
use swarmer_core::model::Price;
use swarmer_core::model::duration::age;
use swarmer_runtime::http_client::{Request, escape_path};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    /// A cluster that you are logged in to, instead of this node's
    #[arg(value_name = "STACK:DC")]
    of: Option<String>,
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Subcommand)]
enum Act {
    /// Remove a member that will not come back (operators only).
    Remove {
        /// Its name, or its id.
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Say how many servers vote from now on: start the new ones first, or take them away after
    /// (operators only).
    Expect {
        /// 1 to 9, odd if possible.
        voters: u32,
        /// Don't ask; needed where there is no terminal
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    match &arguments.act {
        Some(Act::Remove { name, consent }) => remove(name, consent, connect).await,
        Some(Act::Expect { voters, yes }) => expect(*voters, *yes, connect).await,
        None => list(&connect.to(arguments.of.as_ref())).await,
    }
}

async fn list(connect: &Connect<'_>) -> Result<(), Failure> {
    let (answer, status) = cluster_status::fetch(connect).await?;
    if connect.json() {
        let whole: Value = connect::parse(&answer)?;
        return output::json(whole.get("members").unwrap_or(&Value::Null));
    }
    let mut table = Table::new(&[
        "NODE", "ROLE", "ADDRESS", "STATUS", "SINCE", "SERVICES", "VERSION",
    ]);
    for member in &status.members {
        table.row([
            member.name.clone(),
            member.raft_role().to_owned(),
            format!("{}:{}", member.address, member.ports.rpc),
            status_text::state(&status, member).to_owned(),
            age(member.since),
            member.services.to_string(),
            member.version.clone(),
        ]);
    }
    output::raw(table.render().as_bytes())
}

async fn remove(name: &str, consent: &Consent, connect: &Connect<'_>) -> Result<(), Failure> {
    let path = format!("/v1/swarmer/members/remove/{}", escape_path(name));
    let client = connect.operator()?;
    let price: Price = connect::read(&client, &path).await?;
    let name = &price.node;
    let act = format!("Remove {name} from the cluster");
    let accepted = consent.to(&act, &price, connect.json())?;
    connect::ask(&client, Request::put(&format!("{path}{accepted}"), "")).await?;
    match connect.json() {
        true => output::json(&json!({"removed": name})),
        false => output::line(&format!("{name} is no longer a member")),
    }
}

async fn expect(voters: u32, yes: bool, connect: &Connect<'_>) -> Result<(), Failure> {
    let path = format!("/v1/swarmer/members/expect/{voters}");
    let client = connect.operator()?;
    let price: Price = connect::read(&client, &path).await?;
    if !price.costs.is_empty() {
        let act = format!("Expect {voters} servers that vote");
        confirm(&act, &price.costs, yes, connect.json())?;
    }
    connect::ask(&client, Request::put(&path, "")).await?;
    match connect.json() {
        true => output::json(&json!({"expect": voters})),
        false => output::line(&format!(
            "{voters} servers vote from now on; `swarmer status` shows them"
        )),
    }
}
