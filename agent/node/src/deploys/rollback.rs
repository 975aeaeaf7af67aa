//! Builds the stack definition for a rollback to an earlier deploy, and rolls a failed deploy back automatically.

use swarmer_core::model::duration;
use swarmer_plan::deploys::project::{Command, PROJECTS};
use swarmer_plan::deploys::undo::{self, Undo};
use swarmer_plan::deploys::verdict::{Verdict, Verdicts, rollback_timeout};
use swarmer_plan::deploys::{Deploy, History};
use swarmer_plan::spec::environment::Variables;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::rollback::{is_same_version, jobs};
use swarmer_runtime::task::clock;

use super::variables::render_earlier;
use super::{Content, DeployError, Deploys};
use crate::docker::{DeployContext, RollbackOptions, StackOptions};

impl Deploys {
    /// Starts the automatic rollback of a failed deploy, or records why there is none.
    pub(super) async fn roll_back(
        &self,
        stack: &str,
        failed: &Deploy,
        verdict: &Verdict,
    ) -> Result<(), DeployError> {
        let patience = duration::millis(rollback_timeout(verdict.timeout()));
        let is_late = clock::unix_millis() > verdict.deadline.saturating_add(patience);
        let declined = match Box::pin(self.start_rollback(stack, failed, verdict)).await {
            Ok(None) | Err(DeployError::Superseded) => return Ok(()),
            Ok(Some(why)) => why,
            Err(DeployError::Refused(reasons)) => reasons.join("; "),
            Err(DeployError::Invalid(why)) => why,
            Err(error @ DeployError::Store(_)) => return Err(error),
            Err(error) if is_late => format!("the rollback could not be started: {error}"),
            Err(error) => return self.hand_over(stack, failed, &error).await,
        };
        let decline = |verdict: &mut Verdict| verdict.declined = Some(declined.clone());
        self.change_verdict(failed, decline).await
    }

    /// Returns the reason if the rollback is declined.
    async fn start_rollback(
        &self,
        stack: &str,
        failed: &Deploy,
        verdict: &Verdict,
    ) -> Result<Option<String>, DeployError> {
        self.store.linearize().await?;
        let (history, _) = self.history(stack)?;
        let verdicts = Verdicts::read(&self.store.state(), &history);
        let deployed = self.content(failed).await?;
        let Undo {
            target,
            created,
            rescaled,
        } = match undo::plan(&history, &verdicts, failed, &deployed.stack) {
            Ok(undo) => undo,
            Err(why) => return Ok(Some(why)),
        };
        let (mut content, _) = self.earlier(stack, Some(target), false, false).await?;
        let newer = deployed.options.logins;
        (content.options.context.inherited_logins).extend(newer.values().cloned());
        content.options.logins.extend(newer);
        let mut kept = None;
        if verdict.compatible_migrations
            && let Some(running) = Box::pin(self.running_stack(stack)).await?
        {
            kept = Some(undo::keep_databases(&mut content.stack, running));
        }
        content.options.unwanted = &created - &kept.clone().unwrap_or_default();
        content.options.context.back = Some(RollbackOptions { rescaled });
        content.options.by_deployer = deployed.options.by_deployer;
        let (mut plan, _) = Box::pin(self.checked_plan(&mut content)).await?;
        if let Some(why) = undo::objection(&plan, target, kept.as_ref()) {
            return Ok(Some(why));
        }
        plan.back_to = Some(target);
        let present = self.present(stack).await?;
        self.record_owners(&content, &present.services).await?;
        let own = Verdict {
            undoes: Some(failed.number),
            has_default_timeout: verdict.has_default_timeout,
            ..Verdict::new(clock::unix_millis(), rollback_timeout(verdict.timeout()))
        };
        self.enqueue(&content, &plan, failed.operator, &own).await?;
        if let Some(settings) = &content.options.settings {
            self.change_project(stack, |record| record.settings.roll_back(settings))
                .await?;
        }
        Ok(None)
    }

    /// Skips the successful deploys that have the same definition as the one that runs now, such as retries.
    async fn previous_version<'h>(
        &self,
        history: &'h History,
        stored: &Variables,
    ) -> Result<Option<&'h Deploy>, DeployError> {
        let mut target = history.previous();
        let running = history.deploys.last();
        let Some(running) = running.filter(|one| one.ran && history.removed.is_none()) else {
            return Ok(target);
        };
        let mut now = self.content(running).await?.into_whole().stack;
        // A definition that cannot be rendered is reported if it is the target.
        let _ = render_earlier(&mut now, None, stored);
        while let Some(deploy) = target {
            let mut then = self.content(deploy).await?.into_whole().stack;
            if render_earlier(&mut then, Some(&now), stored).is_err()
                || !is_same_version(&then, &now)
            {
                break;
            }
            target = history.ran_before(deploy.number);
        }
        Ok(target)
    }

    /// The content of a rollback, and the number of its target. The default is the last deploy that succeeded.
    /// `secrets`: they are rolled back too. `run_jobs`: jobs run again.
    pub async fn earlier(
        &self,
        stack: &str,
        number: Option<u64>,
        secrets: bool,
        run_jobs: bool,
    ) -> Result<(Content, u64), DeployError> {
        self.store.linearize().await?;
        let (history, _) = self.history(stack)?;
        let stored = self.variables(stack, None)?;
        let found = match number {
            Some(number) => history
                .find(number)
                .ok_or_else(|| DeployError::Missing(stack.to_owned(), number)),
            None => Box::pin(self.previous_version(&history, &stored.values))
                .await?
                .ok_or_else(|| DeployError::NoneRan(stack.to_owned())),
        }?;
        let mut content = self.content(found).await?.into_whole();
        content.options = StackOptions {
            context: DeployContext {
                inherited_logins: content.options.logins.values().cloned().collect(),
                back: Some(RollbackOptions::default()),
                variables: stored.revision,
                ..DeployContext::default()
            },
            logins: content.options.logins,
            command: content.options.command,
            settings: content.options.settings,
            may_finish: content.options.may_finish,
            skipped: jobs(&content.stack),

            ..StackOptions::default()
        };
        if run_jobs {
            content.options.skipped.clear();
        }
        let verdicts = Verdicts::read(&self.store.state(), &history);
        content.stack.notes = jobs_since(&history, &verdicts, found);
        let is_up = content.options.command == Command::Up;
        let newest = match history.deploys.last() {
            Some(newest) if newest.number != found.number && (is_up || !secrets) => {
                Some(self.content(newest).await?.into_whole().stack)
            }
            _ => None,
        };
        if is_up {
            let (project, _) = PROJECTS.named(stack).read_or_default(&self.store.state())?;
            let choices = project.settings.choices;
            swarmer_compose::withhold_declined_ports(&choices, &mut content.stack, newest.as_ref());
            render_earlier(&mut content.stack, newest.as_ref(), &stored.values)?;
        }
        if let (false, Some(newest)) = (secrets, newest) {
            keep_secrets(&mut content.stack, &newest);
        }
        Ok((content, found.number))
    }
}

fn jobs_since(history: &History, verdicts: &Verdicts, target: &Deploy) -> Vec<String> {
    let jobs = undo::jobs_since(history, verdicts, target.number);
    let notes = jobs.map(|(job, number)| {
        format!(
            "job {job} ran in deploy {number}, and a rollback does not undo its changes: the older version may \
             not work with them"
        )
    });
    notes.collect()
}

fn keep_secrets(stack: &mut Stack, newest: &Stack) {
    let today = &newest.secrets;
    for (name, secret) in &mut stack.secrets {
        let Some(today) = today.get(name) else {
            continue;
        };
        secret.keeps = true;
        if today.content != secret.content {
            secret.content.clone_from(&today.content);
            let note =
                format!("secret {name} keeps its current value: add --secrets to roll it back too");
            stack.notes.push(note);
        }
    }
}
