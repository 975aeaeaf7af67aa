//! The temporary services of `swarmer run`, and their conflicts with a deploy.

use std::collections::BTreeSet;

use swarmer_plan::operations::start_check::{self, StartRisk};
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::one_off::is_run;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};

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
            let login = login.map(|login| (registry_host(spec), login.into()));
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
            self.engine
                .apply_services(stack, &options, &names, false)
                .await?;
        }
        Ok(())
    }

    /// Adds the risks of the services that the deploy starts.
    pub(super) async fn check_starts(
        &self,
        stack: &Stack,
        options: &StackOptions,
        present: &Observation,
        plan: &mut StackPlan,
    ) -> Result<(), DeployError> {
        for (name, spec) in &stack.services {
            let before = present.service(name).map(Service::spec);
            let Some(before) = before.filter(|before| start_check::starts(before, spec)) else {
                continue;
            };
            let planned = plan
                .services
                .iter_mut()
                .find(|service| service.name == *name);
            if let Some(planned) = planned
                && spec.is_global()
            {
                "The service was stopped, and starts again.".clone_into(&mut planned.how);
            }
            let mut writers = self.engine.running_writers(spec).await?;
            // Services that share a volume do so because their files say it.
            writers.retain(|other| other.name() == *name || is_run(other.name()));
            let start = start_check::start_command(before);
            let refusal = |code: ProblemCode, what: String, remedy: &str| {
                let what = format!("{what} {remedy}, or accept the risk with `{start}`.");
                StackProblem::failure(code, what)
            };
            for risk in start_check::risks(before, spec, &writers) {
                plan.problems.push(match risk {
                    StartRisk::MissingData(what) if options.context.accepts_missing_data => {
                        StackProblem::warning(ProblemCode::DataMissing, what)
                    }
                    StartRisk::MissingData(what) => {
                        refusal(ProblemCode::DataMissing, what, "Leave it out of the deploy")
                    }
                    StartRisk::SecondWriter(what) => refusal(
                        ProblemCode::VolumeSecondWriter,
                        what,
                        "Deploy again when it has ended",
                    ),
                });
            }
        }
        Ok(())
    }
}
