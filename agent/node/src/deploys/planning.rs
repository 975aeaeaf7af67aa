//! Completes the plan of a deploy with what the stack's present tasks reveal.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmer_core::model::{Member, MemberStatus};
use swarmer_plan::deploys::executors::mixed_versions_warning;
use swarmer_plan::deploys::finished;
use swarmer_plan::deploys::rollout::Goal;
use swarmer_plan::jobs;
use swarmer_plan::policy::limit_service_names;
use swarmer_plan::spec::json::string;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::rollback::irreversible;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};
use swarmer_plan::volumes::{PINS, StackPins, VOLUMES};
use swarmer_runtime::task::clock;

use super::{Content, DeployError, Deploys};
use crate::docker::EngineError;
use crate::swarm::swarm_node_named;

impl Deploys {
    /// Plans a deploy, and adds to `content` what its executor needs to know. Also returns whether the stack
    /// is verified to run already, so that no deploy is necessary.
    pub(super) async fn plan(
        &self,
        content: &mut Content,
    ) -> Result<(StackPlan, bool), DeployError> {
        let job_problems = jobs::prepare(&mut content.stack);
        self.store.linearize().await?;
        self.keep_job_logins(content).await;
        let Content { stack, options } = content;
        let (observation, now) = (self.observe(&stack.name).await?, clock::unix_millis());
        let (volumes, _) = VOLUMES.read_or_default(&self.store.state())?;
        let (pins, _) = PINS.read_or_default(&self.store.state())?;
        let pins = StackPins {
            volumes: &volumes,
            pins: &pins,
            present: &observation,
        };
        pins.before_plan(stack, options.back.is_some());
        let (history, _) = self.history(&stack.name)?;
        let succeeded = history
            .ran_before(u64::MAX)
            .filter(|_| history.removed.is_none());
        finished::keep_labels(stack, &options.may_finish, &observation);
        options.may_finish =
            finished::may_finish(stack, &options.may_finish, &observation, now, |name| {
                succeeded.is_some_and(|deploy| deploy.images.contains_key(name))
            });
        finished::before_plan(stack, &options.may_finish, &observation);
        let mut plan = Box::pin(self.engine.plan_stack(stack, options)).await?;
        plan.problems.extend(job_problems);
        jobs::describe(stack, &mut plan, now);
        // A rollback runs no job again.
        if options.back.is_none() {
            finished::after_plan(stack, &options.may_finish, &mut plan);
        }
        let goal = Goal::of(stack, &options.skipped);
        options.earlier_tasks = observation.ended_tasks();
        options.retries = BTreeMap::new();
        let replaced = plan.services.iter().filter(|one| one.replaces_tasks());
        let replaced = replaced.map(|one| one.name.as_str()).collect();
        let stuck = goal.stuck(&observation, &replaced, now);
        for spec in observation.services.iter().map(|one| &one["Spec"]) {
            if let Some(name) = stuck.get(string(&spec["Name"])) {
                let forced = spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
                options.retries.insert(name.clone(), forced + 1);
            }
        }
        for service in &mut plan.services {
            if stuck.contains(&service.name) {
                service.retry();
            }
            if let (true, Some(conditions)) = (service.is_written(), goal.conditions(&service.name))
            {
                let how = format!("{} This waits until {conditions}.", service.how);
                how.trim_start().clone_into(&mut service.how);
            }
        }
        pins.after_plan(stack, &mut plan);
        limit_service_names(stack, &plan, &observation.services, options.by_deployer);
        let written = plan.services.iter().filter(|one| one.is_written());
        let written: Vec<&str> = written.map(|one| one.name.as_str()).collect();
        plan.irreversible = irreversible(stack, &written);
        plan.verifies = true;
        plan.checks_urls = true;
        let mixed = mixed_versions_warning(self.store.state().members());
        plan.problems
            .extend(mixed.map(|what| StackProblem::warning("mixed_versions", what)));
        let has_succeeded = history.deploys.last().is_some_and(|newest| newest.ran);
        let runs = has_succeeded && !plan.changes() && goal.is_met(&observation, now);
        Ok((plan, runs))
    }

    pub(super) async fn observe(&self, stack: &str) -> Result<Observation, EngineError> {
        let mut observation = self.engine.observe_stack(stack).await?;
        let state = self.store.state();
        let is_unreachable =
            |one: &&Arc<Member>| matches!(one.status, MemberStatus::Lapsed | MemberStatus::Failed);
        let unreachable = state.members().filter(is_unreachable);
        let nodes = unreachable.filter_map(|one| swarm_node_named(&state, one.name.as_str()));
        observation.suspect_nodes = nodes.collect();
        Ok(observation)
    }
}
