//! `swarmer up`: deploys a Compose project by the rules of `docker compose up`.
//!
//! The project is translated into a stack on this machine, and a server deploys that stack like any other. Errors
//! in the project are found, and questions are asked, before anything is built. The cluster changes only after
//! the server has accepted the plan.

mod build;
mod images;
mod local_data;
mod local_files;
mod questions;
mod session;

use std::path::Path;

use clap::Args;
use serde_json::json;
use swarmer_compose::{LoadedProject, Note, Translation};
use swarmer_plan::deploys::project::{Command, UpRequest};
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::{StackPlan, name_in_file};

use self::build::BuildOptions;
use self::local_data::LocalData;
use self::questions::ChoiceOptions;
use self::session::Session;
use super::deploy_pins;
use super::volume::pins;
use crate::client::connect::Connect;
use crate::client::poll;
use crate::client::project::ProjectOptions;
use crate::client::stacks::{Options, StackClient};
use crate::failure::Failure;
use crate::terminal::colour::{WARNING, paint};
use crate::terminal::table::clean;
use crate::terminal::{consent, output};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    project: ProjectOptions,
    #[command(flatten)]
    choices: ChoiceOptions,
    #[command(flatten)]
    build: BuildOptions,
    /// Copy this machine's data directories and Compose volumes into the volumes that do not exist in the cluster yet
    #[arg(long)]
    copy_data: bool,
    /// Remove the stack's services that are no longer in the project
    #[arg(long)]
    remove_orphans: bool,
    /// Take over a stack that `swarmer deploy` has made
    #[arg(long)]
    convert: bool,
    /// Show what would change, and build, fetch and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Ask no questions, and confirm --convert and replaced volumes. Ports are still published only with --publish
    #[arg(short, long)]
    yes: bool,
    /// Do not wait for the result. `swarmer stack history` shows it later
    #[arg(long)]
    detach: bool,
    /// Has no effect: like `docker compose up -d --wait`, the command always returns when the services run
    #[arg(short = 'd', long)]
    wait: bool,
    /// If the deploy fails, roll back to the last successful one, unless a job has run or a changed service has a volume
    #[arg(long)]
    rollback_on_failure: bool,
    /// Show the values that the plan masks: those from the environment or an env file, and credentials
    #[arg(long)]
    show_values: bool,
    /// The deploy fails unless it has succeeded within this time, such as 90s or 2m. Builds do not count. Default: 10m, or less for a release that does not work
    #[arg(long)]
    timeout: Option<String>,
}

impl Arguments {
    fn options(&self) -> Result<Options, Failure> {
        Ok(Options {
            timeout: self.timeout.as_deref().map(poll::timeout).transpose()?,
            detach: self.detach,
            rollback_on_failure: self.rollback_on_failure,
            show_values: self.show_values,
        })
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let options = arguments.options()?;
    let is_operator = connect.restricted()?.is_none();
    let project = arguments.project.load()?;
    for warning in &project.warnings {
        output::note(&format!("warning: {}", clean(warning)));
    }
    let mut session = Box::pin(Session::open(connect, project)).await?;
    check_role(arguments, &session, connect)?;
    // The server refuses such a stack, and the plan shows what a conversion would change.
    let is_refused = session.state.command == Some(Command::Deploy) && !arguments.convert;
    let dry_run = arguments.dry_run || is_refused;
    let may_ask = !(dry_run || arguments.yes || connect.json()) && consent::has_terminal();
    let (first, ca) = arguments.choices.settle(&mut session, may_ask, dry_run)?;
    let images = images::prepare(connect, &mut session, &first, &arguments.build, dry_run);
    let images = Box::pin(images).await?;
    let translation = images.translate(&session)?;
    let request = UpRequest {
        pull: images.pull.clone(),
        unbuilt: images.unbuilt.clone(),
        remove_orphans: arguments.remove_orphans,
        ca,
        ..session.request(&translation)
    };
    let data = LocalData::find(
        &session,
        &translation,
        arguments.copy_data,
        may_ask && is_operator,
    )
    .await?;
    let warnings = session.warnings(&translation);
    show_notes(
        translation.notes.iter().chain(&data.notes).chain(&warnings),
        connect.json(),
    )?;
    let stack = StackClient::new(connect, translation.stack.clone(), options)?.of_project();
    let (query, mut body) = (
        if arguments.convert { "convert" } else { "" },
        json!(request),
    );
    let mut plan = stack.plan(query, &mut body).await?;
    add_lines(&mut plan, &session.project);
    stack.show(&plan, None)?;
    if is_refused && !arguments.dry_run {
        return Err(Failure::not(
            "the stack has changed while it was planned",
            "Run the command again.",
        ));
    }
    if dry_run {
        return connect.json().then_some(&plan).map_or(Ok(()), output::json);
    }
    images.require_known()?;
    stack.confirm_conversion(&plan, Command::Up, arguments.yes)?;
    confirm_new_volumes(&session, &translation, arguments.yes, connect.json())?;
    if is_operator {
        prepare_volumes(connect, &session, &translation, &data).await?;
    }
    let plan = stack.begin(query, &body).await?;
    let result = match plan.number {
        Some(_) => "is up",
        None => "is up, and nothing has changed",
    };
    stack
        .finish(&plan, &format!("{} {result}", session.project.name))
        .await
}

/// Refuses the flags that need an operator, before anything is built.
fn check_role(
    arguments: &Arguments,
    session: &Session,
    connect: &Connect<'_>,
) -> Result<(), Failure> {
    if arguments.copy_data {
        connect.require_operator("--copy-data")?;
    }
    if session.state.proxy_ca.is_none() && arguments.choices.needs_proxy() {
        connect.require_operator("enabling the proxy with `swarmer proxy on`")?;
    }
    Ok(())
}

/// If one volume goes and another comes, something was probably renamed, and a database would start empty.
fn confirm_new_volumes(
    session: &Session,
    translation: &Translation,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let old = session.abandoned_volumes(translation);
    let names = translation
        .volumes
        .iter()
        .map(|volume| volume.name.as_str());
    let new: Vec<&str> = names
        .filter(|name| !session.state.pinned.contains(*name))
        .collect();
    if old.is_empty() || new.is_empty() {
        return Ok(());
    }
    let act = format!(
        "Start with the new {} instead of the data in {}",
        new.join(", "),
        old.join(", ")
    );
    consent::confirm(&act, &[], yes, json)
}

/// Copies local data, and pins the volumes that running tasks use, so that their constraints restart nothing.
async fn prepare_volumes(
    connect: &Connect<'_>,
    session: &Session,
    translation: &Translation,
    data: &LocalData,
) -> Result<(), Failure> {
    let client = connect.operator()?;
    Box::pin(data.copy(&client, &translation.stack)).await?;
    let mut unpinned = deploy_pins::pinned_volumes(&translation.stack);
    unpinned
        .retain(|name| !session.state.services.is_empty() && !session.state.pinned.contains(name));
    pins::pin_in_use(&client, &unpinned).await
}

/// With `--json`, standard output has only the plan.
fn show_notes<'n>(notes: impl Iterator<Item = &'n Note>, json: bool) -> Result<(), Failure> {
    for note in notes {
        let text = clean(&note.to_string());
        let text = match note.is_warning {
            true => format!("{}: {text}", paint(WARNING, "warning")),
            false => text,
        };
        match json {
            true => output::note(&text),
            false => output::line(&text)?,
        }
    }
    Ok(())
}

/// The server does not have the project's files, so the lines of its refusals are found here.
fn add_lines(plan: &mut StackPlan, project: &LoadedProject) {
    for problem in plan.problems.iter_mut().filter(|problem| problem.fails) {
        let service = problem.service.as_deref();
        let service = service.and_then(|service| name_in_file(service, &project.name));
        if let Some((file, line)) = service.and_then(|name| project.line(&["services", name])) {
            problem.what = format!("{file}:{line}: {}", problem.what);
        }
    }
}

/// Whether `swarmer up` would accept a file that `swarmer deploy` has refused. With `connect`, the cluster is
/// asked too.
pub(super) async fn would_accept(file: &Path, name: &str, connect: Option<&Connect<'_>>) -> bool {
    let attempt = async {
        let project = ProjectOptions::of_file(file, Some(name)).load()?;
        let Some(connect) = connect else {
            return Session::offline(project)
                .translate_without_images()
                .map(|_| true);
        };
        let session = Session::open(connect, project).await?;
        let mut translation = session.translate_without_images()?;
        // The operator has not asked to send these files to the cluster, and the plan only checks that they have content.
        let Stack {
            configs, secrets, ..
        } = &mut translation.stack;
        for file in configs.values_mut().chain(secrets.values_mut()) {
            file.content = vec![b'?'; file.content.len().min(1)];
        }
        let built = translation
            .builds
            .iter()
            .flat_map(|build| build.services.clone());
        let request = UpRequest {
            unbuilt: built.collect(),
            ..session.request(&translation)
        };
        let stack = StackClient::new(connect, translation.stack, Options::default())?.of_project();
        let plan = stack.plan("convert", &mut json!(request)).await?;
        Ok::<_, Failure>(!plan.problems.iter().any(|problem| problem.fails))
    };
    Box::pin(attempt).await.unwrap_or(false)
}
