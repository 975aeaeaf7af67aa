//! `swarmer use`.

use clap::Args;
use serde_json::json;

use crate::client::connect::{Connect, LocalAgent};
use crate::client::default_cluster::{self, Logins};
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::Table;

#[derive(Args)]
pub struct Arguments {
    /// The new default cluster: its name, or a credentials directory from `swarmer login --dir`.
    /// If omitted, the clusters that you are logged in to are listed
    #[arg(value_name = "STACK:DC")]
    of: Option<String>,
}

pub(crate) fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let chosen = arguments.of.as_deref().map(default_cluster::choose);
    let chosen = chosen.transpose()?;
    let logins = Logins::read()?;
    let default = logins.default_cluster().ok().flatten();
    if let Some(reason) = overridden(connect)
        && default.is_some()
    {
        output::note(&format!("The default cluster is not used while {reason}."));
    }
    if connect.json() {
        return output::json(&json!({"default": default, "clusters": logins.clusters}));
    }
    if let Some(chosen) = chosen {
        return output::line(&format!("The default cluster is now {chosen}."));
    }
    if logins.clusters.is_empty() && default.is_none() {
        return output::line("You are not logged in to any cluster. Run `swarmer login ADDRESS`.");
    }
    let mut table = Table::new(&["CLUSTER", "DEFAULT"]);
    let directory = default.iter().filter(|name| name.contains('/'));
    for cluster in logins.clusters.iter().chain(directory) {
        let is_default = default.as_ref() == Some(cluster);
        table.row([cluster.clone(), if is_default { "yes" } else { "" }.into()]);
    }
    output::raw(table.render().as_bytes())
}

/// Why commands would not go to the default cluster.
pub(crate) fn overridden(connect: &Connect<'_>) -> Option<&'static str> {
    if connect.is_named() {
        return Some("an option, SWARMER_CLUSTER, SWARMER_HTTP or CONSUL_HTTP_ADDR overrides it");
    }
    LocalAgent::find().map(|agent| match agent {
        LocalAgent::Node => "this machine is a node: commands go to its own agent",
        LocalAgent::Demo => "a demo runs on this machine",
    })
}
