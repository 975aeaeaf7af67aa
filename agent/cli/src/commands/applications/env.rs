//! `swarmer env`: the variables that the cluster stores for a stack.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde_json::json;
use swarmer_plan::deploys::variables::{
    NOT_DEPLOYED, StoredVariables, VariableChange, is_variable_name,
};
use swarmer_plan::spec::environment::Variables;
use swarmer_plan::spec::stack::Stack;

use super::stack::project_stack;
use crate::client::connect::{self, Connect};
use crate::client::projects;
use crate::client::stacks::{Options, StackClient, Timeout};
use crate::failure::Failure;
use crate::terminal::{consent, output};
use crate::text_file;

#[derive(Args)]
pub struct Arguments {
    /// The stack, or a pattern for previews such as 'shop-pr-*'. Default: the project in this directory
    #[arg(short = 'p', long, global = true, aliases = ["project-name", "stack"])]
    name: Option<String>,
    #[command(subcommand)]
    command: EnvCommand,
}

#[derive(Subcommand)]
enum EnvCommand {
    /// List the names of the stored variables
    Ls,
    /// Store the variables of an env file, for the next deploy. Other stored variables are kept
    Import {
        /// The env file; `-` is standard input
        file: String,
        /// Do not ask before values are replaced. Required for that when there is no terminal
        #[arg(short, long)]
        yes: bool,
    },
    /// Print the stored variables with their values, as an env file
    Export,
    /// Store variables, and restart the services whose environment changes
    Set {
        /// Without a value, the command asks for it or reads standard input
        #[arg(value_name = "NAME[=VALUE]", required = true)]
        variables: Vec<String>,
        #[command(flatten)]
        deploy: DeployOptions,
    },
    /// Remove variables, and restart the services whose environment changes
    Rm {
        /// The names of the variables
        #[arg(value_name = "VARIABLE", required = true)]
        variables: Vec<String>,
        #[command(flatten)]
        deploy: DeployOptions,
    },
}

#[derive(Args)]
struct DeployOptions {
    /// Only store the change, for the next deploy
    #[arg(long)]
    no_deploy: bool,
    /// Show what would change, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask if a removed variable is in use, or a change made with Docker is undone
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    timeout: Timeout,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let (stack, client) = (
        &arguments.name.clone().map_or_else(project_stack, Ok)?,
        connect.operator()?,
    );
    let listed: StoredVariables = connect::read(&client, &projects::variables_path(stack))
        .await
        .map_err(projects::needs_0_5_0)?;
    let mut change = VariableChange::default();
    let options = match &arguments.command {
        EnvCommand::Ls if connect.json() => return output::json(&listed),
        EnvCommand::Ls => return list(stack, &listed),
        EnvCommand::Export if listed.names.is_empty() => {
            return Err(Failure::not(format!("{stack} has no stored variables"), ""));
        }
        EnvCommand::Export => {
            let values = projects::variables(&client, stack).await?.values;
            return match connect.json() {
                true => output::json(&values),
                false => output::raw(swarmer_compose::write_env_file(&values).as_bytes()),
            };
        }
        EnvCommand::Import { file, yes } => return import(connect, stack, file, *yes).await,
        EnvCommand::Set { variables, deploy } => {
            connect.require_operator("changing variables")?;
            change.set = assignments(variables)?;
            warn_of_copies(
                &projects::variables(&client, stack).await?.values,
                &change.set,
            );
            deploy
        }
        EnvCommand::Rm { variables, deploy } => {
            change.remove = variables.iter().cloned().collect();
            let own = &listed.names - &listed.inherited;
            if let Some(name) = change.remove.difference(&own).next() {
                return Err(Failure::not(
                    format!("{stack} has no variable {name} of its own"),
                    "`swarmer env ls` lists the variables.",
                ));
            }
            if change.remove == listed.names {
                output::note(&format!(
                    "warning: without stored variables, {stack} uses the local .env again"
                ));
            }
            deploy
        }
    };
    Box::pin(deploy(connect, stack, &change, options)).await
}

fn joined<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}

fn list(stack: &str, listed: &StoredVariables) -> Result<(), Failure> {
    if listed.names.is_empty() {
        output::note(&format!(
            "{stack} has no stored variables. Store them with `swarmer env import FILE`."
        ));
    }
    listed.names.iter().try_for_each(|name| {
        match listed
            .pattern
            .as_ref()
            .filter(|_| listed.inherited.contains(name))
        {
            Some(pattern) => output::line(&format!("{name} (from {pattern})")),
            None => output::line(name),
        }
    })
}

fn assignments(words: &[String]) -> Result<Variables, Failure> {
    let assignment = |word: &String| match word.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None if words.len() == 1 && is_variable_name(word) => Ok((word.clone(), read_value(word)?)),
        None => Err(Failure::usage(
            "expected NAME=VALUE, or a single NAME",
            "Put a value with spaces in quotes.",
        )),
    };
    words.iter().map(assignment).collect()
}

/// A single line loses its line break. Several lines, such as a key in PEM format, stay as they are.
fn read_value(name: &str) -> Result<String, Failure> {
    let text = match consent::has_terminal() {
        true => consent::secret(&format!("Value of {name}: "))?
            .expose()
            .to_owned(),
        false => text_file::input("-")?,
    };
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::not(
            format!("no value was given for {name}"),
            format!("For an empty value, write {name}=."),
        )),
        line if !line.contains('\n') => Ok(line.to_owned()),
        _ => Ok(text),
    }
}

/// An import has filled in `URL=postgres://app:${PASSWORD}@db`, so that value does not follow the password.
fn warn_of_copies(before: &Variables, set: &Variables) {
    let replaced = before
        .iter()
        .filter(|(name, old)| old.len() >= 6 && set.get(*name).is_some_and(|new| new != *old));
    for (name, old) in replaced {
        for (other, _) in before
            .iter()
            .filter(|(other, value)| value.contains(old) && !set.contains_key(*other))
        {
            output::note(&format!(
                "warning: the stored {other} still contains the old value of {name}"
            ));
        }
    }
}

async fn import(connect: &Connect<'_>, stack: &str, file: &str, yes: bool) -> Result<(), Failure> {
    connect.require_operator("changing variables")?;
    let text = text_file::input(file)?;
    if text.len() > 1024 * 1024 {
        return Err(Failure::not(format!("{file} is larger than 1 MiB"), ""));
    }
    let (set, warnings) =
        swarmer_compose::read_env_file(file, &text, &|name| std::env::var(name).ok())
            .map_err(Failure::Config)?;
    for warning in warnings {
        output::note(&format!("warning: {warning}"));
    }
    if set.is_empty() {
        return Err(Failure::not(format!("{file} has no variables"), ""));
    }
    if set.contains_key("COMPOSE_PROJECT_NAME") {
        output::note(
            "warning: a stored COMPOSE_PROJECT_NAME does not choose the stack, so put `name:` into the Compose file",
        );
    }
    let client = connect.operator()?;
    let before = projects::variables(&client, stack).await?;
    let replaced = set.keys().filter(|name| {
        !before.inherited.contains(*name)
            && before
                .values
                .get(*name)
                .is_some_and(|old| Some(old) != set.get(*name))
    });
    let mut lacking = BTreeSet::new();
    if before.revision == 0 && !stack.ends_with('*') {
        lacking = projects::state(&client, stack)
            .await?
            .inputs
            .unwrap_or_default()
            .file_variables;
        lacking.retain(|name| !set.contains_key(name));
    }
    for (names, cost) in [
        (joined(replaced), "replaces the stored values of"),
        (
            joined(&lacking),
            "lacks these variables of the last deploy:",
        ),
    ] {
        if !names.is_empty() {
            consent::confirm(
                &format!("Import it into {stack}"),
                &[format!("{file} {cost} {names}.")],
                yes,
                connect.json(),
            )?;
        }
    }
    let change = VariableChange {
        set,
        is_import: true,
        ..VariableChange::default()
    };
    stack_client(connect, stack, Options::default())?
        .begin("store_only", &json!(change))
        .await?;
    match connect.json() {
        true => output::json(&json!({ "names": Vec::from_iter(change.set.keys()) })),
        false => output::line(&format!(
            "Stored for {stack}: {}.\nFrom the next deploy on, the stored variables replace the project's .env.",
            joined(change.set.keys())
        )),
    }
}

fn stack_client(
    connect: &Connect<'_>,
    stack: &str,
    options: Options,
) -> Result<StackClient, Failure> {
    let named = Stack {
        name: stack.to_owned(),
        ..Stack::default()
    };
    Ok(StackClient::new(connect, named, options)?.of_variables())
}

async fn deploy(
    connect: &Connect<'_>,
    stack: &str,
    change: &VariableChange,
    options: &DeployOptions,
) -> Result<(), Failure> {
    let client = stack_client(
        connect,
        stack,
        Options {
            timeout: options.timeout.explicit()?,
            is_brief: true,
            ..Options::default()
        },
    )?;
    let (query, mut body) = (
        if options.no_deploy { "store_only" } else { "" },
        json!(change),
    );
    let plan = client.plan(query, &mut body).await?;
    if options.dry_run || !plan.services.is_empty() {
        client.show(&plan, None)?;
    }
    if options.dry_run {
        return connect.json().then_some(&plan).map_or(Ok(()), output::json);
    }
    let mut costs = Vec::new();
    for one in plan
        .services
        .iter()
        .flat_map(|one| &one.changes)
        .filter(|one| one.from.is_some())
    {
        let key = one.key.join(".");
        match one.key.first().map(String::as_str) {
            Some("environment") if !change.remove.is_empty() && one.to.is_some() => {
                costs.push(format!(
                    "{key} still uses a removed variable, and gets its default or an empty value."
                ))
            }
            Some("environment" | "deploy") | None => {}
            Some(_) => costs.push(format!(
                "A change of {key} since the last deploy is undone."
            )),
        }
    }
    if !costs.is_empty() {
        consent::confirm("Deploy the change", &costs, options.yes, connect.json())?;
    }
    let plan = client.begin(query, &body).await?;
    let success = match plan.problems.iter().find(|one| one.code == NOT_DEPLOYED) {
        Some(problem) => format!(
            "The variables of {stack} are stored. Nothing was deployed: {}.",
            problem.what
        ),
        None => format!("The variables of {stack} are stored and deployed."),
    };
    client.finish(&plan, &success).await.map_err(|mut failure| {
        if let Failure::Not { next, .. } | Failure::TimedOut { next, .. } = &mut failure {
            "The change stays stored, and a rollback does not undo it. Correct it with `swarmer env set`.".clone_into(next);
        }
        failure
    })
}
