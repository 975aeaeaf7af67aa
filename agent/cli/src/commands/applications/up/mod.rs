//! `swarmer up`: deploys a Compose project by the rules of `docker compose up`.
//!
//! The project is translated into a stack on this machine, and a server deploys that stack like any other. Errors
//! in the project are found, and questions are asked, before anything is built. The cluster changes only after
//! the server has accepted the plan.

mod build;
pub(super) mod git;
mod images;
mod input_checks;
mod local_data;
mod local_files;
mod local_project;
pub(super) mod one_service;
mod questions;
mod removals;
mod report;
mod risks;
mod session;
mod source_data;

use std::path::Path;

use clap::{ArgAction::SetTrue, Args};
use serde_json::json;
use swarmer_compose::{LoadedProject, Translation};
use swarmer_plan::deploys::project::{Command, UpRequest};
use swarmer_plan::stacks::stack_changes::{StackPlan, name_in_file};

use self::build::BuildOptions;
use self::local_data::LocalData;
use self::questions::ChoiceOptions;
use self::removals::Removals;
use self::report::{Report, note_line};
use self::risks::MissingCommit;
use self::session::Session;
use super::deploy_pins;
use super::volume::pins;
use crate::client::connect::Connect;
use crate::client::project::ProjectOptions;
use crate::client::stacks::{self, DeployFlags, Options, StackClient, refuse};
use crate::failure::Failure;
use crate::os::Os;
use crate::terminal::consent::Consent;
use crate::terminal::output;
use crate::terminal::risks::{Accept, Question};
use crate::terminal::table::clean;

#[derive(Args)]
pub struct Arguments {
    /// Deploy only these services, with their dependencies and the services that restart after them
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Deploy only the named services themselves
    #[arg(long, requires = "services")]
    no_deps: bool,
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
    /// Show the whole plan with all notes, as --dry-run does, and each step of the deploy
    #[arg(short, long)]
    verbose: bool,
    /// Ask no questions, and confirm --convert and missing inputs. Pipelines are safer without it. Ports are still published only with --publish
    #[arg(short, long, action = SetTrue)]
    yes: Consent,
    #[command(flatten)]
    accept: Accept,
    /// Refuse a risk that only --accept accepts, instead of asking. With --dry-run, fail if there is one
    #[arg(long)]
    strict: bool,
    /// Do not wait for the result. `swarmer stack history` shows it later
    #[arg(long)]
    detach: bool,
    /// Has no effect: like `docker compose up -d --wait`, the command always returns when the services run
    #[arg(short = 'd', long)]
    wait: bool,
    #[command(flatten)]
    flags: DeployFlags,
}

impl Arguments {
    fn request(
        &self,
        session: &Session,
        translation: &Translation,
        images: &images::Images,
    ) -> UpRequest {
        let directory = &session.project.directory;
        let deployed = session.last_inputs().and_then(|inputs| inputs.git);
        UpRequest {
            inputs: Some(input_checks::inputs(session)),
            commit: git::commit(directory),
            is_older_commit: deployed
                .is_some_and(|deployed| git::precedes(directory, &deployed.commit) == Some(true)),
            pull: &images.pull | &translation.pulled,
            unbuilt: images.unbuilt.clone(),
            remove_orphans: self.remove_orphans,
            ..session.request(translation)
        }
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    stacks::until_confirmed(async || deploy(arguments, connect).await).await
}

async fn deploy(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let options = arguments
        .flags
        .options(arguments.detach, !arguments.verbose)?;
    let is_operator = connect.restricted()?.is_none();
    let mut session = open_session(arguments, connect).await?;
    let missing_commit = MissingCommit::find(&session);
    // The server refuses such a stack, and the plan shows what a conversion would change.
    let is_refused = session.state.command == Some(Command::Deploy) && !arguments.convert;
    let dry_run = arguments.dry_run || is_refused;
    let may_ask = !dry_run && !connect.json() && arguments.yes.is_interactive();
    let (first, ca) = arguments.choices.settle(&mut session, may_ask, dry_run)?;
    let images = images::prepare(connect, &mut session, &first, &arguments.build, dry_run).await?;
    let translation = images.translate(&session)?;
    let mut request = UpRequest {
        ca,
        ..arguments.request(&session, &translation, &images)
    };
    let data = LocalData::find(
        &session,
        &translation,
        arguments.copy_data,
        may_ask && is_operator,
    )
    .await?;
    let stack = StackClient::new(connect, &translation.stack.name, options)?.of_project();
    let query = if arguments.convert { "convert" } else { "" };
    let mut body = json!(request);
    let mut plan = stack.plan(query, &mut body).await?;
    plan.problems.retain(|problem| !data.resolves(problem));
    add_lines(&mut plan, &session.project);
    let accept = risks::requested(arguments, &session, &mut plan);
    let mut found = Vec::new();
    let mut news = data.notes.clone();
    if let Some(missing) = missing_commit {
        missing.add_to(&request.stack, &plan, &mut found, &mut news);
    }
    found.extend(input_checks::find(&session, &request, &plan));
    found.extend(risks::find(arguments, connect, &session, &request, &plan).await);
    found.extend(source_data::find(connect, is_operator, &translation, &plan).await);
    found.extend(data.risks.iter().cloned());
    // A mistake on this machine often causes the server's risks, so it comes first.
    plan.problems.splice(..0, found.iter().cloned());
    plan.problems.extend(stacks::conversion(&plan, Command::Up));
    plan.mark_risks(true, &session.state.accepted_risks);
    news.extend(session.warnings(&translation, !found.is_empty()));
    let report = Report {
        stack: &session.project.name,
        plan: &plan,
        notes: &translation.notes,
        news: &news,
    };
    let is_whole = dry_run || arguments.verbose || arguments.flags.show_values || plan.converts;
    show(&report, &session, &stack, is_whole, connect.json())?;
    if is_refused && !arguments.dry_run {
        return Err(Failure::new(
            "the stack has changed while it was planned",
            "Run the command again.",
        ));
    }
    if arguments.strict {
        accept.require(&plan.risks(), Consent::GIVEN)?;
    }
    if dry_run {
        return stack.end_dry_run(&plan);
    }
    images.require_known()?;
    data.require_no_obstacle()?;
    let act = format!("Deploy {} anyway", session.project.name);
    let question = Question::about_risks(&act, &accept);
    let query = StackClient::confirm(&plan, arguments.yes, &question, query)?;
    if is_operator {
        prepare_volumes(connect, &session, &translation, &data).await?;
    }
    request.settings.shown_warnings = report.warning_ids();
    body["settings"] = json!(request.settings);
    body["risks"] = json!(found);
    let plan = stack.begin(&query, &body).await?;
    let success = success(&session.project.name, &plan, arguments.detach);
    stack.finish(&plan, &success).await
}

async fn open_session(arguments: &Arguments, connect: &Connect<'_>) -> Result<Session, Failure> {
    let options = match arguments.project.with_stored(connect).await {
        Ok(options) => options,
        Err(refusal @ Failure::Refused { .. }) => return Err(refusal),
        // An error in the project keeps its exit code without a cluster.
        Err(failure) => {
            arguments.project.load().inspect_err(|_| {
                output::note(&format!(
                    "warning: cannot read the stored variables: {failure}"
                ))
            })?;
            return Err(failure);
        }
    };
    let mut project = options.load()?;
    project
        .warnings
        .extend(input_checks::differing_variables(&options, &project));
    for warning in &project.warnings {
        output::note(&format!("warning: {}", clean(warning)));
    }
    let mut session = Session::open(connect, project).await?;
    session.variables = options.stored.revision;
    session.has_default_name = arguments.project.name.is_none();
    if let Some(deployed) = session.last_inputs().and_then(|inputs| inputs.git) {
        let found = Removals::find(&options, &session.project.directory, &deployed.commit);
        session.removals = found.unwrap_or_default();
    }
    check_role(arguments, &session, connect)?;
    session.select(&arguments.services, !arguments.no_deps)?;
    Ok(session)
}

fn success(stack: &str, plan: &StackPlan, detach: bool) -> String {
    let result = match plan.number {
        None if plan.new_logins.is_empty() => format!("{stack} is up, and nothing has changed"),
        _ => format!("{stack} is up"),
    };
    if detach {
        return result;
    }
    let urls = plan.addresses.iter();
    urls.fold(result, |text, url| format!("{text}\n  {url}"))
}

/// Refuses the flags that need an operator or Linux, before anything is built.
fn check_role(
    arguments: &Arguments,
    session: &Session,
    connect: &Connect<'_>,
) -> Result<(), Failure> {
    if arguments.copy_data {
        local_data::check_can_copy(Os::CURRENT)?;
        connect.require_operator("--copy-data")?;
    }
    if session.state.proxy_ca.is_none() && arguments.choices.needs_proxy() {
        connect.require_operator("enabling the proxy with `swarmer proxy on`")?;
    }
    Ok(())
}

/// Copies local data, and pins the volumes that running tasks use, so that their constraints restart nothing.
async fn prepare_volumes(
    connect: &Connect<'_>,
    session: &Session,
    translation: &Translation,
    data: &LocalData,
) -> Result<(), Failure> {
    let client = connect.operator()?;
    data.copy(&client, &translation.stack).await?;
    let mut unpinned = deploy_pins::pinned_volumes(&translation.stack);
    unpinned
        .retain(|name| !session.state.services.is_empty() && !session.state.pinned.contains(name));
    pins::pin_in_use(&client, &unpinned).await
}

/// Prints the plan, and fails if the server refuses it. With `--json`, standard output has only the plan.
fn show(
    report: &Report<'_>,
    session: &Session,
    stack: &StackClient,
    is_whole: bool,
    json: bool,
) -> Result<(), Failure> {
    if !is_whole && !json {
        let lines = report.lines(&session.state.settings.shown_warnings);
        lines.iter().try_for_each(|line| output::line(line))?;
        return refuse(report.plan, None);
    }
    for line in report.notes.iter().chain(report.news).map(note_line) {
        if json {
            output::note(&line)
        } else {
            output::line(&line)?
        }
    }
    stack.show(report.plan, None)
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
        let configs = translation.stack.configs.values_mut();
        for file in configs.chain(translation.stack.secrets.values_mut()) {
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
        let stack =
            StackClient::new(connect, &translation.stack.name, Options::default())?.of_project();
        let plan = stack.plan("convert", &mut json!(request)).await?;
        Ok::<_, Failure>(!plan.problems.iter().any(|problem| problem.fails))
    };
    attempt.await.unwrap_or(false)
}
