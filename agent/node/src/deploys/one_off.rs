//! The temporary services of `swarmer run`, and their conflicts with a deploy.

use std::collections::BTreeSet;

use swarmer_plan::operations::stop::second_writer;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::one_off::is_run;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::spec::stopped::is_stopped;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};
use swarmer_plan::upgrade::can_await_stops;

use super::{DeployError, Deploys};
use crate::docker::logins::registry_host;
use crate::docker::{DeployContext, StackOptions};

impl Deploys {
    /// Creates the services of a stack that has only runs, with their networks, configs and secrets. Without a
    /// `login`, a run gets the one that the deployed stack has for its repository.
    pub async fn create_run(&self, stack: &Stack, login: Option<&str>) -> Result<(), DeployError> {
        self.store.linearize().await?;
        let (stored, _) = self.logins(&stack.name).await?;
        for (name, spec) in &stack.services {
            let login = login.or(stored.get(spec));
            let login = login.map(|login| (registry_host(spec), login.to_owned()));
            let copy = self.copy_for_run(spec).await;
            let options = StackOptions {
                logins: login.into_iter().collect(),
                context: DeployContext {
                    copies: copy.map(|copy| (name.clone(), copy)).into_iter().collect(),

                    overlay: super::overlay::defaults(&self.store, self.node).await?,
                    ..DeployContext::default()
                },
                ..StackOptions::default()
            };
            let names = BTreeSet::from([name.clone()]);
            Box::pin(self.engine.apply_services(stack, &options, &names, false)).await?;
        }
        Ok(())
    }

    /// Refuses to start a stopped service while a run or its own previous container writes to its data.
    pub(super) async fn check_starts(
        &self,
        stack: &Stack,
        present: &Observation,
        plan: &mut StackPlan,
    ) -> Result<(), DeployError> {
        for (name, spec) in &stack.services {
            let was_stopped = present
                .service(name)
                .is_some_and(|service| is_stopped(&service["Spec"]));
            if !was_stopped || spec["Mode"]["Replicated"]["Replicas"] == 0 || is_stopped(spec) {
                continue;
            }
            let planned = plan
                .services
                .iter_mut()
                .find(|service| service.name == *name);
            if let Some(planned) = planned
                && spec["Mode"]["Global"].is_object()
            {
                "The service was stopped, and starts again.".clone_into(&mut planned.how);
            }
            let can_wait = can_await_stops(&self.store.state());
            let mut writers = self.engine.running_writers(spec, can_wait).await?;
            writers.retain(|other| other["Name"] == *name || is_run(string(&other["Name"])));
            plan.problems.extend(writers.iter().map(|other| {
                let what = format!(
                    "{} Deploy again when it has ended, or accept the risk with `swarmer start {name}`.",
                    second_writer(spec, other)
                );
                StackProblem::failure("volume_second_writer", what)
            }));
        }
        Ok(())
    }
}
