//! Finds likely mistakes in a deploy. Pipelines must keep working, so without a terminal these are only warnings,
//! unless `--strict` is given.

use swarmer_plan::deploys::project::UpRequest;
use swarmer_plan::policy::side_effects::{HOST_DROPPED, NAME_AMBIGUOUS};
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem, name_in_file};

use super::session::Session;
use super::{Arguments, git};
use crate::client::connect::Connect;
use crate::client::projects;
use crate::failure::Failure;
use crate::terminal::consent;

/// Returns a sentence for each likely mistake, and takes those that the server has found out of the plan.
pub(super) async fn find(
    arguments: &Arguments,
    connect: &Connect<'_>,
    session: &Session,
    request: &UpRequest,
    plan: &mut StackPlan,
) -> Vec<String> {
    let project = &session.project;
    let state = &session.state;
    let name = &session.project.name;
    let mut doubts = of_server(arguments, name, plan);
    if !plan.changes() {
        return doubts;
    }
    let before = session.last_inputs().unwrap_or_default();
    let uses = &project.uses;
    let is_first = state.command.is_none();
    // The branch of a preview is rebased all the time.
    if let Some(old) = before.git.as_ref()
        && request.commit.is_some()
        && !state.is_preview
        && git::is_behind(&project.directory, &old.commit)
    {
        doubts.push(format!("{name} runs commit {:.7}, which this checkout does not contain, so this deploy may undo it. Run `git pull` first, unless that commit was squashed or rebased into this branch.", old.commit));
    }
    if let Some(names) = request
        .inputs
        .as_ref()
        .and_then(|now| before.vanished_variables(now, plan))
    {
        doubts.push(format!("The env files of {name} had these variables in its last deploy, but lack them now: {names}."));
    }
    let store =
        format!("Store the stack's own variables with `swarmer env import FILE --name {name}`.");
    let is_foreign = |(key, value): (&String, &String)| {
        uses.base
            .get(key)
            .map_or(is_first || !before.service_variables.contains(key), |own| {
                own != value
            })
    };
    if uses.of_replaced_file.iter().any(is_foreign) {
        doubts.push(format!("The services of {name} get the values in .env, because --env-file does not replace `env_file: .env`. {store}"));
    }
    if session.variables != 0
        && !uses.overridden.is_empty()
        && let Some(file) = project.env_files.difference(&before.env_files).next()
    {
        doubts.push(format!("{file} overrides the stored variables of {name}. If it is meant for another stack, add --name."));
    }
    doubts.extend(new_overrides(session));
    let uses_default = !uses.of_env_files.is_empty()
        || project
            .used_variables
            .keys()
            .any(|key| uses.base.contains_key(key) && !uses.overridden.contains(key));
    if is_first
        && uses_default
        && project.env_files.contains(".env")
        && let Some(other) = running_sibling(arguments, connect).await
    {
        doubts.push(format!(
            "The new stack {name} gets the values in .env, which may be those of {other}. {store}"
        ));
    }
    doubts
}

/// A tool such as direnv may have loaded a developer's values into the shell.
fn new_overrides(session: &Session) -> Option<String> {
    let known = session.last_inputs()?.overridden?;
    let new = session.project.uses.overridden.difference(&known);
    let new: Vec<String> = new
        .filter(|name| std::env::var_os(name).is_some())
        .cloned()
        .collect();
    (session.variables != 0 && !new.is_empty()).then(|| {
        format!(
            "The shell overrides these stored variables of {}, which it did not in the last deploy: {}. Unset them to deploy the stored values.",
            session.project.name,
            new.join(", ")
        )
    })
}

/// The stack that the project would deploy without `--name`, if that exists.
async fn running_sibling(arguments: &Arguments, connect: &Connect<'_>) -> Option<String> {
    let mut options = arguments.project.clone();
    options.name.take()?;
    let name = options.stack_name()?;
    projects::state(&connect.operator().ok()?, &name)
        .await
        .ok()?
        .command
        .map(|_| name)
}

/// The doubts have been shown as warnings.
pub(super) fn confirm(
    arguments: &Arguments,
    stack: &str,
    doubts: &[String],
    may_ask: bool,
) -> Result<(), Failure> {
    match doubts.first() {
        Some(first) if arguments.strict => Err(Failure::new(
            format!("nothing was changed: {}", super::clean(first)),
            "If that is intended, deploy once without --strict.",
        )),
        Some(_) if may_ask => {
            consent::confirm(&format!("Deploy {stack} anyway"), &[], false, false)
        }
        _ => Ok(()),
    }
}

fn of_server(arguments: &Arguments, name: &str, plan: &mut StackPlan) -> Vec<String> {
    let is_asked_for = |service: &String| {
        arguments
            .choices
            .no_host
            .iter()
            .any(|short_name| Some(short_name.as_str()) == name_in_file(service, name))
    };
    let of_server = plan.problems.extract_if(.., |problem| {
        [HOST_DROPPED, StackProblem::HOST_TAKEN, NAME_AMBIGUOUS].contains(&problem.code.as_str())
    });
    of_server
        .filter(|problem| !problem.service.as_ref().is_some_and(is_asked_for))
        .map(|problem| problem.what)
        .collect()
}
