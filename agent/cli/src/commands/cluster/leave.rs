//! `swarmer leave`.

use clap::Args;
use serde_json::json;

use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::consent::{Consent, Force};
use crate::terminal::output;
use swarmer_core::model::Impact;
use swarmer_plan::volumes::unmovable::only_copies;

const PATH: &str = "/v1/swarmer/leave";

#[derive(Args)]
pub struct Arguments {
    /// Name of the node that should leave (default when run as root on a node: that node)
    #[arg(value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    yes: Consent,
    #[command(flatten)]
    force: Force,
    /// Leave even if no other node has the data in its host directories or unpinned volumes
    #[arg(long)]
    accept_loss: bool,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = match (&arguments.node, connect.is_from_outside()) {
        (Some(node), true) => cluster_status::connect_to(node, connect).await?,
        (None, true) => {
            return Err(Failure::usage(
                "no node was specified",
                "run `swarmer leave NODE`; `swarmer members` lists the nodes",
            ));
        }
        (_, false) => connect.operator()?,
    };
    let impact = connect::read::<Impact>(&client, PATH).await;
    let impact = impact.map_err(|failure| match (failure, &arguments.node) {
        (Failure::Client(error), Some(node)) => Failure::new(
            format!("cannot ask {node} to leave: {error}"),
            format!("if the node is permanently gone, run `swarmer members remove {node}`"),
        ),
        (failure, _) => failure,
    })?;
    let name = &impact.node;
    if let Some(node) = &arguments.node
        && !node.eq_ignore_ascii_case(name)
    {
        return Err(Failure::new(
            format!("this command is connected to node {name}, not {node}"),
            format!(
                "run it on {node}, or run `swarmer login ADDRESS` and then `swarmer leave {node}` on your own machine"
            ),
        ));
    }
    if !arguments.accept_loss && impact.loses.as_deref() != Some("cluster") {
        let (_, status) = cluster_status::fetch(connect).await?;
        let member = status.member_named(name);
        if let Some(loss) = member.and_then(|member| only_copies(&status, member)) {
            return Err(Failure::new(
                format!("{name} stays, because {loss}"),
                "Pin the volumes, and copy any other data that you need to another node. Then add --accept-loss.",
            ));
        }
    }
    let act = format!("Make {name} leave the cluster permanently");
    let accepted = arguments
        .yes
        .confirm_loss(&act, &impact, &arguments.force, connect.json())?;
    // A graver loss than the real one must not make the node abandon its volumes or images.
    let query = match (arguments.force.loss.as_deref(), &impact.loses) {
        (Some("images"), None) => "?force=images",
        (Some(_), None) => "?no_wait",
        _ => &accepted,
    };
    connect::put(&client, &format!("{PATH}{query}"), "").await?;
    let text = format!(
        "{name} is leaving: its services are removed first, and its containers get their grace periods. Then it gives up its Raft vote if it has one, and then it is removed from the cluster. Run `swarmer status` on another machine to see what it waits for"
    );
    output::json_or_line(connect.json(), &json!({"leaving": name}), &text)
}
