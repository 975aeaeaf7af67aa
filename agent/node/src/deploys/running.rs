//! Reconstructs what runs now from the last successful deploy and the deploys that have followed it.

use std::collections::BTreeSet;

use swarmer_compose::variable_changes::undeployed;
use swarmer_plan::deploys::verdict::{Verdict, Verdicts};
use swarmer_plan::deploys::{Deploy, Progress};
use swarmer_plan::planner::options::StackOptions;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::rollback::jobs;

use super::{DeployError, Deploys};

pub struct RunningStack {
    pub stack: Stack,
    /// The jobs that belong to another release than the services, after a rollback or a half-written deploy.
    pub skipped: BTreeSet<String>,
    /// The services of the deploys since the last successful one.
    pub(super) unverified: BTreeSet<String>,
    /// The variables that those deploys were to change.
    pub(super) names: BTreeSet<String>,
    /// The definitions from which `stack` is made, the last successful one first.
    pub(super) sources: Vec<Stack>,
    /// The verdict of the last deploy that was written in full. It has the release's inputs and commit.
    pub(super) release: Verdict,
    pub(super) newest: Deploy,
    pub(super) newest_verdict: Verdict,
    pub(super) newest_options: StackOptions,
}

impl Deploys {
    /// `None`: the stack has no history, or was removed.
    pub async fn running_stack(&self, name: &str) -> Result<Option<RunningStack>, DeployError> {
        let (history, _) = self.history(name)?;
        let Some(newest) = history.deploys.last().filter(|_| history.removed.is_none()) else {
            return Ok(None);
        };
        let verdicts = Verdicts::read(&self.store.state(), &history);
        let verdict = |deploy: &Deploy| verdicts.0.get(&deploy.number).cloned().unwrap_or_default();
        let after = |base: u64| {
            history
                .deploys
                .iter()
                .filter(move |deploy| deploy.number > base)
        };
        // Without a success, the newest deploy is the only release that the stack has.
        let succeeded = history.ran_before(u64::MAX);
        let succeeded = succeeded
            .filter(|base| !after(base.number).any(|later| verdict(later).follows_removal));
        let base = succeeded.unwrap_or(newest);
        let content = self.content(base).await?.into_whole();
        let unverified = content.stack.services.keys().filter(|_| !base.ran);
        let mut running = RunningStack {
            skipped: &content.options.skipped & &jobs(&content.stack),
            unverified: unverified.cloned().collect(),
            names: verdicts.variables_set_after(succeeded.map_or(0, |deploy| deploy.number)),
            sources: vec![content.stack.clone()],
            stack: content.stack,
            release: verdict(base),
            newest: newest.clone(),
            newest_verdict: verdict(newest),
            newest_options: content.options,
        };
        for deploy in after(base.number) {
            let content = self.content(deploy).await?;
            running.add(deploy, verdict(deploy), content.stack, content.options);
        }
        Ok(Some(running))
    }

    /// The stored variables of which the stack has other values, or may have after a failed deploy.
    pub async fn undeployed_variables(&self, name: &str) -> Result<BTreeSet<String>, DeployError> {
        let stored = self.variables(name, None)?;
        let running = self.running_stack(name).await?;
        let Some(running) = running.filter(|_| stored.revision != 0) else {
            return Ok(BTreeSet::new());
        };
        let mut names = BTreeSet::new();
        for mut stack in running.sources.into_iter().take(1).chain([running.stack]) {
            stack.retain(|service| !running.skipped.contains(service));
            names.extend(undeployed(&stack, &stored.values));
        }
        Ok(names)
    }
}

impl RunningStack {
    /// Adds what a deploy has written before it failed, or until now.
    fn add(
        &mut self,
        deploy: &Deploy,
        verdict: Verdict,
        mut written: Stack,
        options: StackOptions,
    ) {
        let is_complete = deploy.progress == Progress::Done;
        let own_jobs = jobs(&written);
        if is_complete {
            self.skipped = &self.skipped - &own_jobs;
        } else if !options.changes_only_variables(&written) {
            let changed = deploy.jobs.iter();
            self.skipped.extend(
                changed
                    .filter(|job| verdict.attempted.contains(*job))
                    .cloned(),
            );
        }
        self.skipped.extend(&options.skipped & &own_jobs);
        self.unverified.extend(written.services.keys().cloned());
        self.sources.push(written.clone());
        if !verdict.applied.is_empty() {
            written.retain(|service| verdict.applied.contains(service));
            if !is_complete {
                // The services that were not written still have the earlier values.
                written
                    .other_variables
                    .extend(self.stack.other_variables.clone());
            }
            written.complete_with(std::mem::take(&mut self.stack));
            self.stack = written;
        }
        if is_complete {
            self.release = verdict;
        }
        self.newest_options = options;
    }
}
