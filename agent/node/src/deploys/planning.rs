//! Completes the plan of a deploy with what the stack's present tasks reveal.

use std::sync::Arc;

use swarmer_core::model::Member;
use swarmer_plan::deploys::earlier_images::EarlierImages;
use swarmer_plan::deploys::project::{Command, PROJECTS};
use swarmer_plan::deploys::restarts::{Restarts, left_over};
use swarmer_plan::deploys::rollout::Goal;
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::deploys::{finished, migrations};
use swarmer_plan::operations::start_check::keep_missing_data_labels;
use swarmer_plan::policy::{limit_route_tags, limit_service_names};
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::host_ports::closed_ports;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::retired_jobs;
use swarmer_plan::stacks::rollback::irreversible;
use swarmer_plan::stacks::stack_changes::{Act, StackPlan, StackProblem};
use swarmer_plan::upgrade::{READERS, SUPERVISED_SINCE};
use swarmer_plan::volumes::{HOST_DIRECTORIES, HostHolds, PINS, StackPins, VOLUMES};
use swarmer_plan::{image_copies, jobs};
use swarmer_runtime::site::floating_address;
use swarmer_runtime::task::clock;

use super::{Content, DeployError, Deploys};
use crate::docker::{EngineError, StackOptions};
use crate::swarm::swarm_node_named;

impl Deploys {
    /// Plans a deploy, and adds to `content` what its executor needs to know. Also returns whether the plan
    /// changes nothing, and all services run as they should.
    pub(super) async fn plan(
        &self,
        content: &mut Content,
    ) -> Result<(StackPlan, bool), DeployError> {
        let job_problems = jobs::prepare(&mut content.stack);
        self.store.linearize().await?;
        let Content { stack, options } = content;
        let observation = self.observe(&stack.name).await?;
        let access_problems = self.add_access(stack, options, &observation);
        let now = clock::unix_millis();
        let volumes = self.store.state().get(VOLUMES)?;
        let pins = self.store.state().get(PINS)?;
        let pins = StackPins {
            volumes: &volumes,
            pins: &pins,
            present: &observation,
        };
        let new_pins = self.pin_by_default(&pins, stack, options).await;
        pins.before_plan(stack, options.context.back.is_some());
        let protected = options.context.protected.clone();
        let known = self.store.state().get(HOST_DIRECTORIES)?;
        let holds = HostHolds {
            known: &known,
            present: &observation,
            protected: &protected,
        };
        let left_behind = holds.before_plan(stack);
        let (history, _) = self.history(&stack.name)?;
        finished::before_plan(stack, &mut options.may_finish, &observation);
        retired_jobs::before_plan(stack, &observation);
        keep_missing_data_labels(stack, &observation);
        let record = self.store.state().get(PROJECTS.named(&stack.name))?;
        let present = observation
            .services
            .iter()
            .filter(|_| options.context.back.is_none());
        options.context.unedited = record.unedited(present.map(Service::spec));
        options.context.earlier_images = EarlierImages::of(&history, &record.last_images);
        options.context.kept_images = self.kept_images(&stack.name);
        let mut plan = self.engine.plan_stack(stack, options).await?;
        plan.new_pins = new_pins;
        plan.problems.extend(job_problems);
        plan.problems.extend(access_problems);
        plan.problems.extend(left_behind);
        if let Some(address) = floating_address() {
            let warnings = closed_ports(address, stack, &plan);
            plan.problems.extend(warnings);
        }
        plan.problems.extend(image_copies::label_problems(stack));
        jobs::describe(stack, &mut plan, now);
        let readers = self.store.state().get(READERS)?;
        let new_tasks = finished::NewTasks {
            candidates: &options.may_finish,
            present: &observation,
            is_upgraded: readers.is_upgraded_to(&SUPERVISED_SINCE),
            is_rollback: options.context.back.is_some(),
            now,
        };
        new_tasks.after_plan(stack, &mut plan);
        if options.context.back.is_some() {
            options.skipped.extend(plan.excuse_unplaced());
        }
        let goal = self.plan_restarts(stack, options, &observation, &mut plan)?;
        retired_jobs::after_plan(stack, &plan);
        pins.after_plan(stack, &mut plan);
        holds.after_plan(stack, &mut plan);
        self.review_logins(stack, options, &observation, &mut plan)
            .await?;
        self.check_starts(stack, options, &observation, &mut plan)
            .await?;
        limit_service_names(stack, &plan, &observation.services, options.by_deployer);
        self.limit_routes(stack, &mut plan, &observation, options.by_deployer);
        let written = plan.services.iter().filter(|service| service.is_written());
        let written: Vec<&str> = written.map(|service| service.name.as_str()).collect();
        plan.irreversible = irreversible(stack, &written);
        plan.verifies = true;
        plan.checks_urls = true;
        let is_settled = !plan.changes() && goal.is_met(&observation, now);
        Ok((plan, is_settled))
    }

    fn limit_routes(
        &self,
        stack: &mut Stack,
        plan: &mut StackPlan,
        observation: &Observation,
        is_deployer: bool,
    ) {
        let state = self.store.state();
        let catalog = state.catalog();
        let rows = catalog
            .nodes()
            .flat_map(|node| catalog.services_of(&node.name));
        let rows: Vec<_> = rows
            .map(|row| (row.id.as_str(), row.tags.as_slice()))
            .collect();
        limit_route_tags(stack, plan, &observation.services, &rows, is_deployer);
    }

    /// Adds to the plan the unchanged services that start again, and what each service waits for.
    fn plan_restarts(
        &self,
        stack: &mut Stack,
        options: &mut StackOptions,
        present: &Observation,
        plan: &mut StackPlan,
    ) -> Result<Goal, DeployError> {
        let (history, _) = self.history(&stack.name)?;
        let previous = history.deploys.last().filter(|_| history.removed.is_none());
        let left = previous
            .and_then(|deploy| Some(left_over(deploy, &verdict_of(&self.store.state(), deploy)?)));
        let restarts = Restarts {
            present,
            is_up: options.command == Command::Up,
            is_rollback: options.context.back.is_some(),
            unedited: &options.context.unedited,
            undone: &self.undone_jobs(stack, present)?,
            left_over: &left.unwrap_or_default(),
        };
        let mut forced = restarts.plan(stack, plan);
        let goal = Goal::of(stack, &options.skipped);
        let replaced = plan
            .services
            .iter()
            .filter(|service| service.replaces_tasks());
        let replaced = replaced.map(|service| service.name.as_str()).collect();
        forced.extend(goal.stuck(present, &replaced, clock::unix_millis()));
        options.earlier_tasks = present.ended_tasks();
        options.retries.clear();
        for service in &mut plan.services {
            if let Some(running) = present.service(&service.name)
                && forced.contains(&service.name)
            {
                let count = running.spec().force_update();
                options.retries.insert(service.name.clone(), count + 1);
                service.retry();
            }
            if let (true, Some(conditions)) = (service.is_written(), goal.conditions(&service.name))
            {
                let how = format!("{} This waits until {conditions}.", service.how);
                how.trim_start().clone_into(&mut service.how);
            }
        }
        let changed = plan
            .services
            .iter()
            .filter(|service| service.is_written() || service.act == Act::Remove);
        let waits = migrations::waits(
            stack,
            present,
            &changed.map(|service| service.name.as_str()).collect(),
        );
        plan.problems.extend(
            waits
                .into_iter()
                .map(|what| StackProblem::warning(ProblemCode::JobRunning, what)),
        );
        Ok(goal)
    }

    pub(super) async fn observe(&self, stack: &str) -> Result<Observation, EngineError> {
        let mut observation = self.engine.observe_stack(stack).await?;
        let state = self.store.state();
        let is_unreachable = |member: &&Arc<Member>| member.status.is_unreachable();
        let unreachable = state.members().filter(is_unreachable);
        let nodes = unreachable.filter_map(|member| swarm_node_named(&state, member.name.as_str()));
        observation.suspect_nodes = nodes.collect();
        Ok(observation)
    }
}
