//! Observes what [`planner`] needs, and adds to its draft what only Docker and the registries can tell.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use swarmer_core::model::Member;
use swarmer_plan::deploys::earlier_images::EarlierImages;
use swarmer_plan::deploys::project::{Command, PROJECTS};
use swarmer_plan::planner::{self, DeployFacts, Draft};
use swarmer_plan::policy::Admission;
use swarmer_plan::spec::Service;
use swarmer_plan::stacks::admission::Reviewed;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};
use swarmer_plan::storage::{ImageVolumes, StorageFacts, StoragePlan};
use swarmer_runtime::site::{floating_address, of_this_host};
use swarmer_runtime::task::clock;

use super::{Content, DeployError, Deploys};
use crate::docker::EngineError;
use crate::docker::logins::LoginPlan;
use crate::swarm::swarm_node_named;

/// After this time a deploy continues without an image's `VOLUME`s. The next one finds the files in them.
const PULLS_WITHIN: Duration = Duration::from_secs(20);

/// A deploy that is ready to be admitted.
pub struct Planned {
    /// What the executor writes.
    pub(super) content: Content,
    pub(super) plan: StackPlan,
    pub(super) storage: StoragePlan,
    pub(super) logins: LoginPlan,
    /// What the policy has found out about a deployer's stack.
    pub(super) admission: Admission,
    /// See [`DeployFacts::unedited`].
    pub(super) unedited: BTreeSet<String>,
    /// The plan changes nothing, and all services run as they should.
    pub(super) is_settled: bool,
}

impl Reviewed for Planned {
    fn problems(&self) -> &[StackProblem] {
        &self.plan.problems
    }
}

impl Planned {
    pub(super) fn add(&mut self, problems: impl IntoIterator<Item = StackProblem>) {
        self.plan.problems.extend(problems);
    }
}

impl Deploys {
    /// `protected`: the services that the requester may not change.
    pub(super) async fn plan(
        &self,
        mut content: Content,
        protected: BTreeSet<String>,
        admission: Admission,
    ) -> Result<Planned, DeployError> {
        self.store.linearize().await?;
        let Content { stack, options } = &mut content;
        let name = stack.name.clone();
        let (present, found) = tokio::try_join!(self.observe(&name), self.engine.find(stack))?;
        let (history, _) = self.history(&name)?;
        let record = self.store.state().get(PROJECTS.named(&name))?;
        let earlier = EarlierImages::of(&history, &record.last_images);
        let kept = self.kept_images(&name);
        let lookups = self
            .engine
            .pin_images(stack, &found, options, &kept, &earlier)
            .await;
        let (storage, images) = tokio::join!(
            self.storage_facts(&name, &content.stack.services),
            self.volumes_of_images(&content)
        );
        let Content { stack, options } = &content;
        let mut storage = StorageFacts { images, ..storage? };
        let compared = present.services.iter().filter(|_| !options.is_rollback());
        let facts = DeployFacts {
            state: self.store.state(),
            unedited: record.unedited(compared.map(Service::spec)),
            history,
            found,
            present,
            protected,
            floating_address: floating_address(),
            lacks_site_ca: of_this_host().is_ok_and(|site| site.ca_certificates.is_empty()),
            now: clock::unix_millis(),
        };
        let draft = self.with_answers(
            &mut storage,
            |storage| planner::plan(stack, options, &facts, storage),
            |draft| {
                draft
                    .as_ref()
                    .map_or_default(|draft| draft.storage.questions.clone())
            },
        );
        let Draft {
            stack,
            mut options,
            plan,
            storage,
            is_settled,
        } = draft.await?;
        let refusals = self
            .engine
            .refusals(&stack, &facts.found, &plan.services, &options)
            .await?;
        let review = self
            .review_logins(&stack, &mut options, &facts.present, &plan, &admission)
            .await?;
        Ok(Planned {
            plan: StackPlan {
                problems: [lookups.failures, plan.problems, refusals, review.warnings].concat(),
                logins: lookups.logins,
                want_login: &lookups.want_login | &review.want_login,
                new_logins: review.new_logins,
                ..plan
            },
            content: Content { stack, options },
            logins: review.plan,
            admission,
            unedited: facts.unedited,
            storage,
            is_settled,
        })
    }

    /// A volume must get its name before the first task, so an image that the cluster has never seen is pulled.
    /// `swarmer up` has asked for that already.
    async fn volumes_of_images(&self, Content { stack, options }: &Content) -> ImageVolumes {
        let mut found = self
            .image_volumes(&stack.name, stack.services.values())
            .await;
        let mut pulls = Vec::new();
        for spec in stack.services.values() {
            let image = spec.image();
            let is_due = options.request.may_pull && options.command == Command::Deploy;
            if is_due && image.contains('@') && !found.contains_key(image) && !spec.is_job_or_run()
            {
                pulls.push(async move {
                    let pull = self.engine.pull_missing(image, options.login(spec));
                    let facts = tokio::time::timeout(PULLS_WITHIN, pull).await.ok()?.ok()?;
                    Some((image.to_owned(), facts.volumes.into_iter().collect()))
                });
            }
        }
        found.extend(join_all(pulls).await.into_iter().flatten());
        found
    }

    pub(super) async fn observe(&self, stack: &str) -> Result<Observation, EngineError> {
        Ok(Observation {
            suspect_nodes: self.suspect_nodes(),
            ..self.engine.observe_stack(stack).await?
        })
    }

    /// See [`Observation::suspect_nodes`].
    pub(super) fn suspect_nodes(&self) -> BTreeSet<String> {
        let state = self.store.state();
        let is_unreachable = |member: &&Arc<Member>| member.status.is_unreachable();
        let unreachable = state.members().filter(is_unreachable);
        unreachable
            .filter_map(|member| swarm_node_named(&state, member.name.as_str()))
            .collect()
    }
}
