//! Asks before a deploy that looks like a mistake: an input has vanished, the project is another one, or a volume
//! would get a second writer or be replaced by an empty one.

use std::collections::{BTreeMap, BTreeSet};

use swarmer_compose::{LoadedProject, Translation};
use swarmer_plan::deploys::inputs::{Comparison, ProjectInputs};
use swarmer_plan::deploys::project::UpRequest;
use swarmer_plan::spec::checksum::checksum;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};

use super::git;
use super::session::Session;
use crate::client::project::ProjectOptions;
use crate::failure::Failure;
use crate::terminal::consent;
use crate::terminal::table::clean;

fn names(all: &BTreeMap<String, bool>, is_present: bool) -> BTreeSet<String> {
    let found = all.iter().filter(|(_, value)| **value == is_present);
    found.map(|(name, _)| name.clone()).collect()
}

/// What this command has read.
pub(super) fn inputs(session: &Session) -> ProjectInputs {
    let project = &session.project;
    ProjectInputs {
        files: session.file_names().into_iter().collect(),
        env_files: project.env_files.clone(),
        variables: names(&project.used_variables, true),
        optional_files: names(&project.optional_files, true),
        file_variables: project.uses.base.keys().cloned().collect(),
        service_variables: project.uses.of_env_files.clone(),
        overridden: Some(project.uses.overridden.clone()),
        directory: checksum(&project.directory),
        git: git::checkout(&project.directory),
    }
}

/// Names the variables whose local values differ from the stored ones.
pub(super) fn differing_variables(
    options: &ProjectOptions,
    project: &LoadedProject,
) -> Vec<String> {
    let overridden = Vec::from_iter(project.uses.overridden.iter().cloned());
    let mut ignored = options.ignored_variables();
    ignored.retain(|name| !overridden.contains(name));
    let lists = [
        (
            ignored,
            "the stored variables replace .env, whose values of these are ignored",
        ),
        (
            overridden,
            "the shell or --env-file overrides these stored variables",
        ),
    ];
    let lists = lists
        .iter()
        .filter(|(names, _)| options.stored.revision != 0 && !names.is_empty());
    lists
        .map(|(names, text)| format!("{text}: {}", names.join(", ")))
        .collect()
}

/// Returns a sentence for each difference from the last successful deploy that suggests a mistake.
pub(super) fn find(session: &Session, request: &UpRequest, plan: &StackPlan) -> Vec<String> {
    let project = &session.project;
    let Some((ref before, now)) = session.last_inputs().zip(request.inputs.as_ref()) else {
        return Vec::new();
    };
    let none = BTreeSet::new();
    let comparison = Comparison {
        before,
        now,
        unset: &names(&project.used_variables, false),
        missing_files: &names(&project.optional_files, false),
        knows_commit: (before.git.as_ref())
            .is_some_and(|old| git::has_commit(&project.directory, &old.commit)),
        orphans: if request.remove_orphans {
            &none
        } else {
            &request.orphans
        },
    };
    let mistakes = comparison.input_checks(&request.stack, plan);
    mistakes.iter().map(|text| clean(text)).collect()
}

/// The mistakes have been shown as warnings.
pub(super) fn confirm(
    session: &Session,
    translation: &Translation,
    plan: &StackPlan,
    mistakes: &[String],
    (yes, json): (bool, bool),
) -> Result<(), Failure> {
    let name = &session.project.name;
    if !mistakes.is_empty() {
        consent::confirm(
            &format!("Deploy {name} from these other inputs"),
            &[],
            yes,
            json,
        )?;
    }
    if plan
        .problems
        .iter()
        .any(|problem| problem.code == StackProblem::VOLUME_OF_OTHER_STACK)
    {
        consent::confirm(
            &format!("Let {name} write to a volume of another stack"),
            &[],
            yes,
            json,
        )?;
    }
    // If one volume goes and another comes, something was probably renamed, and a database would start empty.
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
