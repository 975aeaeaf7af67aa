//! `swarmer init`.

use clap::Args;
use swarmer_core::model::{Name, Role};
use swarmer_plan::swarm::free_pool;
use swarmer_runtime::pki::Token;

use super::encryption::Encryption;
use super::operator::{self, Operator};
use super::options::{SetupOptions, SiteOption, odd_number};
use super::plan::{Existing, Plan, Survey};
use super::proof::{Manager, Proof};
use super::ssh::SshOptions;
use super::{report, wait};
use crate::failure::Failure;
use crate::hosts::layout::{self, Options};
use crate::terminal::output;

#[derive(Args)]
pub struct Arguments {
    /// The hosts, as for ssh: USER@HOST, USER@HOST:PORT or a name from ~/.ssh/config (default: this machine)
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,
    /// The cluster name (default: swarmer)
    #[arg(long, value_name = "NAME")]
    stack: Option<Name>,
    /// The name of the data center (default: dc1)
    #[arg(long, value_name = "NAME")]
    dc: Option<Name>,
    /// How many of the hosts become servers; the others become workers (default: 3, or 1 with fewer than three hosts)
    #[arg(long, value_name = "N", value_parser = odd_number)]
    servers: Option<usize>,
    /// Do not restrict the Swarm's ports and DNS to the cluster's members
    #[arg(long)]
    no_firewall: bool,
    /// Do not encrypt the traffic between containers on different hosts
    #[arg(long)]
    no_encryption: bool,
    #[command(flatten)]
    site: SiteOption,
    #[command(flatten)]
    setup: SetupOptions,
    #[command(flatten)]
    ssh: SshOptions,
}

pub(crate) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let operator = Operator::find()?;
    let (plan, encryption) = check(arguments, &operator)
        .await
        .map_err(report::unchanged)?;
    plan.show(&[
        plan.firewall_text(),
        encryption.text(),
        site_text(&plan.survey),
    ])?;
    let options = &arguments.setup;
    if options.dry_run {
        return output::line("This was a dry run. Nothing was changed.");
    }
    encryption
        .confirm(&plan, !options.yes.is_given())
        .map_err(report::unchanged)?;
    plan.confirm(options, matches!(encryption, Encryption::TurnOn))?;
    finish(&plan, &encryption, &operator)
        .await
        .map_err(report::unfinished)
}

fn site_text(survey: &Survey) -> String {
    let site = &survey.existing.site;
    let mut lines = site.summary();
    if site.address_pool.is_none() {
        let pool = if survey.candidates.iter().any(|host| host.swarm().is_some()) {
            Some("that of the existing Swarm".to_owned())
        } else {
            free_pool(&[]).map(|pool| {
                format!("{pool}, or the nearest network that no route of the first server uses")
            })
        };
        lines.extend(pool.map(|pool| format!("address_pool: {pool}")));
    }
    format!("Site settings:\n  {}", lines.join("\n  "))
}

async fn check(arguments: &Arguments, operator: &Operator) -> Result<(Plan, Encryption), Failure> {
    let survey = Survey::take(
        &arguments.hosts,
        &arguments.ssh,
        &arguments.setup,
        Existing {
            site: arguments.site.read()?,
            ..Existing::default()
        },
    )
    .await?;
    if let Some(pool) = survey.existing.site.address_pool {
        layout::check_address_pool(&survey.candidates, pool).map_err(report::failure)?;
    }
    let options = Options {
        stack: arguments.stack.clone(),
        dc: arguments.dc.clone(),
        servers: arguments.servers,
        no_firewall: arguments.no_firewall,
    };
    let layout =
        layout::init(&survey.candidates, &survey.addresses, &options).map_err(report::failure)?;
    // The server token is stored only on the servers.
    let server: Token = match layout::earlier_token(&survey.candidates) {
        Some(text) => text.parse()?,
        None => Token::generate_server(),
    };
    let worker = server.derive(Role::Worker)?;
    let tokens = layout.nodes.iter().map(|node| match node.role {
        Role::Server => server.expose(),
        _ => worker.expose(),
    });
    let tokens = tokens.collect();
    let mut plan = survey.plan(layout, tokens)?;
    operator.check_name_is_free(&plan)?;
    operator.check_no_live_namesake(&plan).await?;
    let encryption = match (is_encrypted(&plan).await, arguments.no_encryption) {
        (true, _) => Encryption::require(&plan, &[]).await?,
        (false, true) => Encryption::Declined,
        (false, false) => Encryption::test(&plan).await?,
    };
    plan.warnings.extend(encryption.engine_warning(&plan, &[]));
    Ok((plan, encryption))
}

async fn is_encrypted(plan: &Plan) -> bool {
    let Some(member) = plan
        .parts()
        .find(|part| part.candidate.cluster_id.is_some())
    else {
        return false;
    };
    let printed = member.host.swarmer("swarm encryption --json").await;
    let settings = printed.and_then(|text| member.host.parse::<serde_json::Value>(&text));
    settings.is_ok_and(|settings| settings["encryption"] == true)
}

async fn finish(plan: &Plan, encryption: &Encryption, operator: &Operator) -> Result<(), Failure> {
    let server = plan.parts().find(|part| part.node.role == Role::Server);
    let server = server
        .ok_or_else(|| Failure::new("none of the hosts is a server", ""))?
        .host;
    plan.apply().await?;
    wait::joined(plan, server).await?;
    // A cluster of public addresses has turned the encryption on by itself.
    let setting = if encryption.is_on() { "on" } else { "off" };
    server
        .swarmer(&format!("swarm encryption {setting}"))
        .await?;
    wait::healthy(plan, server, |_| true).await?;
    // The login comes first, so that the operator can look into a cluster that fails the checks.
    let login = operator.log_in(plan, server).await?;
    let proof = Proof {
        plan,
        is_encrypted: encryption.is_on(),
        is_new_swarm: plan.parts().all(|part| part.candidate.swarm().is_none()),
    };
    proof.run(Manager::Host(server)).await?;
    let name = plan.cluster_name();
    output::line(&format!("\nThe cluster {name} is healthy."))?;
    if !operator::report_login(login.as_deref(), server)? {
        return Ok(());
    }
    let selection = operator
        .selection(&name)
        .map_or_default(|command| format!("  {command}\n"));
    output::line(&format!(
        "\nNext, in the directory of your Compose file:\n{selection}  swarmer up"
    ))
}
