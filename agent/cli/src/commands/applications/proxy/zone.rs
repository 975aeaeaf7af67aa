//! `swarmer proxy zone`: the public DNS zone.

use clap::{Args, Subcommand};
use serde_json::json;
use swarmer_plan::health::zone::{ZoneHealth, record_findings};
use swarmer_plan::proxy::zone::{PublicZone, ZoneChange};

use super::Table;
use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;

const PATH: &str = "/v1/swarmer/entry-zone";

#[derive(Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Subcommand)]
enum Act {
    /// Answer for a zone, and print the records that delegate it
    Set {
        /// The zone, such as apps.example.com
        zone: String,
        /// A public name for each server, outside the zone
        #[arg(long, value_delimiter = ',', value_name = "NAMES", required = true)]
        ns: Vec<String>,
    },
    /// Stop answering for the zone
    Rm {
        #[command(flatten)]
        yes: Consent,
    },
}

pub(super) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.operator()?;
    let mut zone: Option<PublicZone> = connect::read(&client, PATH).await?;
    match (&arguments.act, &zone) {
        (Some(Act::Set { zone: name, ns }), _) => {
            let body = json!({ "name": name, "name_servers": ns }).to_string();
            let answer = connect::put(&client, PATH, body).await?;
            let change: ZoneChange = connect::parse(&answer)?;
            if !change.hidden.is_empty() {
                output::note(&format!(
                    "warning: the zone has only addresses, so its NS records will hide these records and any others below {}: {}",
                    change.zone.name,
                    change.hidden.join(", ")
                ));
            }
            zone = Some(change.zone);
        }
        (Some(Act::Rm { yes }), Some(old)) => {
            let costs = [format!("All names in {} stop resolving, unless you have replaced its NS records with A records.", old.name), "Without Swarmer's firewall, first close port 53, or strangers can read the cluster's internal names.".to_owned()];
            yes.confirm("Remove the zone", &costs, connect.json())?;
            connect::delete(&client, PATH).await?;
            zone = None;
        }
        _ => {}
    }
    let (_, status) = cluster_status::fetch(connect).await?;
    let health = ZoneHealth::of(&status);
    // The servers' reports are older than a change.
    let findings = if arguments.act.is_none() {
        health.findings()
    } else {
        zone.iter().flat_map(record_findings).collect()
    };
    if connect.json() {
        return output::json(&json!({ "zone": zone, "findings": findings }));
    }
    let Some(zone) = zone else {
        return output::line("The cluster has no public zone.");
    };
    output::line(&format!(
        "The zone {} needs these records at your DNS provider:\n\n{}",
        zone.name,
        records(&zone, &health)
    ))?;
    for finding in &findings {
        output::line(&format!("warning: {finding}. {}", finding.next))?;
    }
    output::line(if !zone.is_delegated() {
        "Open port 53 for UDP and TCP at your provider, and with `ufw allow 53`. Then check with `swarmer proxy zone`."
    } else if zone.aliases.is_empty() {
        "The zone resolves."
    } else {
        "The zone resolves, but not with every resolver."
    })
}

fn records(zone: &PublicZone, health: &ZoneHealth<'_>) -> String {
    let mut table = Table::new(&["NAME", "TYPE", "VALUE", "STATE"]);
    let mut row = |cells: [&str; 4]| {
        table.row(cells.map(str::to_owned));
    };
    for (name, addresses) in &zone.name_servers {
        if addresses.is_empty() {
            row([name, "A", "(a server's public address)", "missing"]);
        }
        for address in addresses {
            let state = match health.fails(*address, |report| &report.without_proxy) {
                _ if zone.unresolved.contains(name) => "missing",
                _ if zone.aliases.contains(name) => "replaces the CNAME",
                Some(true) => "unhealthy",
                Some(false) => "healthy",
                None => "present",
            };
            row([
                name,
                if address.is_ipv4() { "A" } else { "AAAA" },
                &address.to_string(),
                state,
            ]);
        }
    }
    let delegated = zone.delegation.clone().unwrap_or_default();
    for name in &(&delegated | &zone.name_servers.keys().cloned().collect()) {
        let state = match (
            zone.name_servers.contains_key(name),
            delegated.contains(name),
        ) {
            (true, true) => "present",
            (true, false) => "not found",
            (false, _) => "remove it",
        };
        row([&zone.name, "NS", &format!("{name}."), state]);
    }
    table.render()
}
