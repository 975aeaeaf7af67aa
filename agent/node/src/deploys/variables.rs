//! Stores the variables of stacks, and makes the deploy that applies a change of them (safety.md, D6).

use std::collections::BTreeSet;
use swarmer_compose::environment::{borrow_templates, render};
use swarmer_core::state::State;
use swarmer_plan::deploys::finished::is_finished;
use swarmer_plan::deploys::project::{Command, PROJECTS};
use swarmer_plan::deploys::restarts::front_servers;
use swarmer_plan::deploys::variables::{
    SealedVariables, StoredVariables, VARIABLES, VariableChange, pattern_of,
};
use swarmer_plan::deploys::verdict::{Verdict, verdict_of};
use swarmer_plan::spec::environment::Variables;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::rollback::{as_today, jobs};

use super::{Content, DeployError, Deploys};
use crate::docker::{DeployContext, StackOptions};

/// What a change of the variables means for a stack.
pub enum Redeploy {
    /// The verdict has the commit and the inputs of the deploy that is repeated.
    Services(Box<(Content, Verdict)>),
    /// No service is deployed, for this reason.
    None(String),
}

/// The variables that have changed, and that only `swarmer up` can apply everywhere.
fn outdated<'s>(stack: &'s Stack, stored: &Variables) -> Vec<&'s str> {
    let changed = stack
        .other_variables
        .iter()
        .filter(|(name, value)| stored.get(*name) != value.as_ref());
    changed.map(|(name, _)| name.as_str()).collect()
}

fn needs_up(names: &[&str]) -> String {
    format!(
        "the project uses {} outside `environment`, where only `swarmer up` applies a new value",
        names.join(", ")
    )
}

/// Gives the target of a rollback the present values.
pub(super) fn render_earlier(
    stack: &mut Stack,
    newest: Option<&Stack>,
    stored: &Variables,
) -> Result<(), DeployError> {
    if !stored.is_empty() {
        borrow_templates(stack, newest.unwrap_or(&Stack::default()), stored);
        render(stack, stored).map_err(DeployError::Invalid)?;
        let note = Some(outdated(stack, stored))
            .filter(|names| !names.is_empty())
            .map(|names| needs_up(&names));
        stack.notes.extend(note);
    }
    Ok(())
}

impl Deploys {
    fn own_variables(&self, state: &State, name: &str) -> Result<(Variables, u64), DeployError> {
        let (record, index) = VARIABLES.named(name).read(state)?;
        let values = record.map_or(Some(Variables::new()), |one| self.open_value(&one.sealed));
        Ok((
            values.ok_or_else(|| {
                DeployError::Invalid(format!("cannot decrypt the variables of {name}"))
            })?,
            index,
        ))
    }

    /// The variables of a stack or a pattern. `of_token` is the pattern of the caller's token.
    pub fn variables(
        &self,
        name: &str,
        of_token: Option<&str>,
    ) -> Result<StoredVariables, DeployError> {
        self.variables_after(name, of_token, &VariableChange::default())
    }

    pub fn variables_after(
        &self,
        name: &str,
        of_token: Option<&str>,
        change: &VariableChange,
    ) -> Result<StoredVariables, DeployError> {
        let state = self.store.state();
        let (pattern, (own, index)) = (
            pattern_of(&state, name, of_token)?,
            self.own_variables(&state, name)?,
        );
        let own = change.apply(own).map_err(DeployError::Invalid)?;
        let shared = pattern
            .as_ref()
            .map(|pattern| self.own_variables(&state, pattern));
        let (mut values, shared_index) = shared.transpose()?.unwrap_or_default();
        let inherited = values
            .keys()
            .filter(|name| !own.contains_key(*name))
            .cloned()
            .collect();
        values.extend(own);
        Ok(StoredVariables {
            revision: index + shared_index,
            names: values.keys().cloned().collect(),
            inherited,
            pattern,
            values,
        })
    }

    pub async fn store_variables(
        &self,
        name: &str,
        change: &VariableChange,
    ) -> Result<(), DeployError> {
        loop {
            self.store.linearize().await?;
            let (before, index) = self.own_variables(&self.store.state(), name)?;
            let after = change.apply(before.clone()).map_err(DeployError::Invalid)?;
            let sealed = self
                .seal_value(&after)
                .ok_or_else(|| DeployError::Invalid("cannot encrypt the variables".to_owned()))?;
            let record = (!after.is_empty()).then_some(SealedVariables { sealed });
            if after == before
                || self
                    .store
                    .compare_and_set(VARIABLES.named(name).put(record.as_ref(), Some(index))?)
                    .await?
            {
                return Ok(());
            }
        }
    }

    /// The file from which the last successful deploy, or a later one, has taken its variables.
    pub fn env_file_in_use(&self, name: &str) -> Result<Option<String>, DeployError> {
        let (history, _) = self.history(name)?;
        let mut deploys = history
            .ran_before(u64::MAX)
            .into_iter()
            .chain(history.deploys.last());
        // Version 0.3.0 has not recorded its inputs.
        Ok(deploys.find_map(|deploy| {
            verdict_of(&self.store.state(), deploy)?
                .inputs
                .map_or(Some(".env".to_owned()), |mut inputs| {
                    inputs.env_files.pop_first()
                })
        }))
    }

    /// Refuses a stack that was not made from the present variables.
    pub(super) fn check_variables(
        &self,
        content: &Content,
        of_token: Option<&str>,
    ) -> Result<(), DeployError> {
        let (name, used) = (&content.stack.name, content.options.context.variables);
        match self.variables(name, of_token)?.revision {
            present if present == used => Ok(()),
            _ if used == 0 => Err(DeployError::Invalid(format!(
                "{name} has stored variables, which this deploy has not used: deploy it with `swarmer up` of version 0.5.0 or later"
            ))),
            _ => Err(DeployError::Invalid(format!(
                "the stored variables of {name} have changed since this command read them: run it again"
            ))),
        }
    }

    /// Whether a deploy that changes no service is still needed, to record how the stack uses its stored variables.
    pub(super) async fn has_new_templates(&self, content: &Content) -> bool {
        let stack = &content.stack;
        let is_recorded = |old: Stack| {
            old.other_variables == stack.other_variables
                && stack
                    .environments
                    .iter()
                    .all(|(name, one)| old.environments.get(name) == Some(one))
        };
        content.options.context.variables != 0
            && !self
                .deployed_stack(&stack.name)
                .await
                .ok()
                .flatten()
                .is_some_and(is_recorded)
    }

    /// The deploy that gives the running stack these variables.
    pub async fn redeploy(
        &self,
        name: &str,
        stored: &StoredVariables,
    ) -> Result<Redeploy, DeployError> {
        let (present, (history, _)) = (self.present(name).await?, self.history(name)?);
        let Some((newest, mut whole)) = history.deploys.last().zip(self.running_stack(name).await?)
        else {
            return Ok(Redeploy::None(format!("no stack named {name} is running")));
        };
        let verdict = verdict_of(&self.store.state(), newest).unwrap_or_default();
        if verdict.outcome.is_none() || verdict.wants_rollback() {
            return Err(DeployError::Invalid(format!(
                "deploy {} of {name} is in progress: wait for its end, or add --no-deploy",
                newest.number
            )));
        }
        let mut selected = match changed_services(&mut whole, &stored.values)? {
            Ok(changed) if newest.ran => changed,
            // The failed deploy has not verified the other services either.
            Ok(_) => whole.services.keys().cloned().collect(),
            Err(why) => return Ok(Redeploy::None(why)),
        };
        let earlier = self.content(newest).await?.options;
        // After a rollback, the jobs are still those of the newer release.
        let skipped = &earlier.skipped & &jobs(&whole);
        selected.retain(|service| !skipped.contains(service));
        if selected.is_empty() {
            return Ok(Redeploy::None(whole.notes.pop().unwrap_or_else(|| {
                "the environment of no service changes".to_owned()
            })));
        }
        let mut stack = whole.clone();
        stack.retain(|service| selected.contains(service));
        let finished = present
            .services
            .iter()
            .filter(|(_, spec)| is_finished(spec));
        let finished: BTreeSet<String> = finished.map(|(service, _)| service.clone()).collect();
        as_today(&mut stack, &present.services, &BTreeSet::new(), &finished);
        let options = StackOptions {
            context: DeployContext {
                inherited_logins: earlier.logins.values().cloned().collect(),
                variables: stored.revision,
                follows: Some(newest.number),
                ..DeployContext::default()
            },
            logins: earlier.logins,
            command: Command::Up,
            settings: Some(
                PROJECTS
                    .named(name)
                    .read_or_default(&self.store.state())?
                    .0
                    .settings,
            ),
            may_finish: &earlier.may_finish | &finished,
            skipped,
            others: Some(whole),
            ..StackOptions::default()
        };
        Ok(Redeploy::Services(Box::new((
            Content { stack, options },
            verdict,
        ))))
    }
}

/// Renders the stack, and returns the services that must restart. The inner error is why only `swarmer up` can do that.
fn changed_services(
    stack: &mut Stack,
    stored: &Variables,
) -> Result<Result<BTreeSet<String>, String>, DeployError> {
    if stack
        .services
        .keys()
        .any(|service| !stack.environments.contains_key(service))
    {
        return Ok(Err(
            "the stack was deployed by an older version, so it needs one `swarmer up`".to_owned(),
        ));
    }
    let (mut without, mut as_deployed) = (stack.clone(), stored.clone());
    for (name, value) in &stack.other_variables {
        as_deployed.remove(name);
        as_deployed.extend(value.clone().map(|value| (name.clone(), value)));
    }
    let mut changed = render(stack, stored).map_err(DeployError::Invalid)?;
    let note = Some(outdated(stack, stored))
        .filter(|names| !names.is_empty())
        .map(|names| needs_up(&names));
    // A client must not get a new password while its server's command has the old one.
    if render(&mut without, &as_deployed).is_err() || without.services != stack.services {
        return Ok(Err(note.unwrap_or_default()));
    }
    stack.notes = Vec::from_iter(note);
    let followers = stack
        .restarts_after
        .iter()
        .filter(|(_, causes)| !causes.is_disjoint(&changed));
    changed.extend(Vec::from_iter(
        followers.map(|(service, _)| service.clone()),
    ));
    changed.extend(front_servers(stack, &changed));
    Ok(Ok(changed))
}
