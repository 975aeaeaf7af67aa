//! Admits a deploy: plans it, checks it, and records it unless it is a dry run. A refusal changes nothing.

use std::time::Duration;

use futures_util::future::BoxFuture;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::membership::authority::Authority;
use swarmer_core::model::{ClusterStatus, Operator, Requester, UnixMillis};
use swarmer_plan::access::previews::{PREVIEWS, Preview, claimed_by};
use swarmer_plan::deploys::claims::{CLAIMS, Claim};
use swarmer_plan::deploys::project::PROJECTS;
use swarmer_plan::deploys::variables::pattern_of;
use swarmer_plan::deploys::verdict::Verdict;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::proxy::{CaOptionsChange, Setting, SettingChange};
use swarmer_plan::risks::Accepted;
use swarmer_plan::spec::choices::Choices;
use swarmer_plan::stacks::admission::{Admitted, NotAdmitted};
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem};
use swarmer_plan::versions;

use swarmer_runtime::task::clock;

use super::policy::ask_for_logins;
use super::{Content, DeployError, Deploys, Planned, PresentStack, previews, safeguards};
use crate::docker::EngineError;
use crate::proxy::{self, ProxyCommands};

/// The parts of a server that admit a deploy.
pub struct Server<'s> {
    pub deploys: &'s Deploys,
    pub node: &'s LocalNode,
    pub authority: &'s Authority,
    /// Returns the status, which has the nodes' reports.
    pub status: Box<dyn Fn() -> BoxFuture<'s, ClusterStatus> + Send + Sync + 's>,
}

pub struct DeployRequest {
    pub source: Source,
    /// It has the timeout, the commit and the other options that are stored with the result.
    pub verdict: Verdict,
    pub by: Operator,
    /// The pattern of the caller's token.
    pub pattern: Option<String>,
    pub is_dry_run: bool,
    pub converts: bool,
    pub shows_values: bool,
    pub accepted: Accepted,
    /// The ID of the plan that a person has confirmed.
    pub confirmed_plan: Option<String>,
}

/// Where the stack of a deploy comes from.
pub enum Source {
    File,
    /// The earlier deploy with this number.
    Rollback(u64),
    Project(Box<Project>),
    /// The running stack with other variables.
    Variables,
}

/// What a deploy of `swarmer up` has in addition to its stack.
pub struct Project {
    pub previous: Choices,
    pub started: Option<UnixMillis>,
    /// The commit replaces the recorded one even if nothing changes.
    pub adopts_commit: bool,

    /// The proxy gets this setting if it is disabled.
    pub proxy: Option<Setting>,
    /// The risks that the client has found.
    pub risks: Vec<StackProblem>,
}

impl DeployRequest {
    /// Fails if the plan cannot be deployed, is not the confirmed one, or has a risk that the request does not name.
    fn admit(&self, planned: Planned) -> Result<Admitted<Planned>, DeployError> {
        let is_other_plan = self.confirmed_plan.is_some() && self.confirmed_plan != planned.plan.id;
        match self.accepted.admit(planned) {
            Err(NotAdmitted::Fails(why)) => Err(EngineError::of_deploy(why).into()),
            _ if is_other_plan => Err(DeployError::PlanChanged),
            admitted => Ok(admitted?),
        }
    }
}

impl Source {
    fn project(&self) -> Option<&Project> {
        match self {
            Self::Project(project) => Some(project),
            _ => None,
        }
    }
}

impl Server<'_> {
    /// Returns the plan as the caller may see it. It has a number if a deploy has started.
    pub fn admit(
        &self,
        mut content: Content,
        mut request: DeployRequest,
    ) -> BoxFuture<'_, Result<StackPlan, DeployError>> {
        Box::pin(async move {
            let deploys = self.deploys;
            let name = &content.stack.name.clone();
            deploys.store.linearize().await?;
            let before = deploys.store.state();
            versions::check_running(&before)
                .map_err(|older| DeployError::Invalid(older.to_string()))?;
            deploys.check_variables(&content, request.pattern.as_deref())?;
            let project = request.source.project();
            let adopts_commit = project.is_some_and(|project| project.adopts_commit);
            if let Some(started) = project.and_then(|project| project.started) {
                deploys.check_not_removed(name, started)?;
            }
            let present = deploys.present(name).await?;
            content.options.request.may_pull = !request.is_dry_run;
            let mut planned = match deploys.checked_plan(content).await {
                Err(error) if request.is_dry_run => return ask_for_logins(error),
                planned => planned?,
            };
            self.check(&request, &present, &mut planned).await?;
            self.review_risks(&request, &mut planned)?;
            let unmasked = (request.shows_values && !planned.content.options.by_deployer)
                .then(|| planned.plan.clone());
            safeguards::mask(self, &mut planned).await;
            let mut shown = unmasked.unwrap_or_else(|| planned.plan.clone());
            if let Some(id) = request.verdict.request.as_ref()
                && !request.is_dry_run
            {
                shown.number = deploys.requested(name, id).await?;
            }
            if request.is_dry_run || shown.number.is_some() {
                return Ok(shown);
            }
            let planned = request.admit(planned)?;
            let Planned { content, plan, .. } = &*planned;
            if let Some(claim) = Claim::new(
                &content.stack.services,
                &present.services,
                clock::unix_millis(),
            ) {
                let add = |claims: &mut _| {
                    claim
                        .add_to(claims, name, &before)
                        .map_err(DeployError::Invalid)
                };
                deploys.store.update(CLAIMS, add).await?;
            }
            self.record_pattern(name, &request).await?;
            deploys.record_owners(&planned, &present.services).await?;
            self.accept(&request, &planned).await?;
            deploys
                .apply_logins(&content.stack, &planned.logins)
                .await?;
            let verdict = &mut request.verdict;
            // A CI job that deploys every hour must not push all other deploys out of the history.
            let (history, _) = deploys.history(name)?;
            if planned.is_settled
                && history.deploys.last().is_some_and(|newest| newest.ran)
                && present.command == Some(content.options.command)
                && !deploys.has_new_templates(content).await
                && let Some(failing_urls) = deploys.check_unchanged(content).await?
            {
                deploys.prepare_storage(name, &planned.storage).await?;
                deploys.adopt_inputs(name, verdict, adopts_commit).await?;
                shown.failing_urls = failing_urls;
                return Ok(shown.with_problems(deploys.copy_unchanged(content).await?));
            }
            verdict.accepts_failed_backup = request.accepted.contains(&ProblemCode::BackupFailed);
            verdict.start_at(clock::unix_millis());
            if verdict.has_default_timeout {
                verdict.deadline += plan.stop_seconds.map_or_default(Duration::from_secs);
            }
            shown.number = Some(deploys.enqueue(&planned, request.by, verdict).await?);
            Ok(shown)
        })
    }

    /// Adds the problems that depend on the request, and those of the cluster.
    async fn check(
        &self,
        request: &DeployRequest,
        present: &PresentStack,
        planned: &mut Planned,
    ) -> Result<(), DeployError> {
        let Content { stack, options } = &planned.content;
        match request.source {
            Source::Rollback(number) => planned.plan.back_to = Some(number),
            _ => options.command.check(
                &stack.name,
                present.command,
                request.converts,
                &mut planned.plan,
            ),
        }
        let missing = safeguards::missing_volumes(self, stack, &present.services).await?;
        let pattern = claimed_by(&self.deploys.store.state(), &stack.name)
            .filter(|_| request.pattern.is_none());
        let preview = pattern.map(|pattern| {
            let what = format!("{} is a preview: the tokens for {pattern} can read its variables and delete its data", stack.name);
            StackProblem::warning(ProblemCode::StackIsPreview, what)
        });
        planned.add(missing.into_iter().chain(preview));
        let proxy = request
            .source
            .project()
            .and_then(|project| project.proxy.as_ref());
        safeguards::check(self, planned, proxy).await?;
        if planned.plan.back_to.is_some() {
            planned.add(self.deploys.reverted_values(&planned.content.stack).await?);
            planned.add(self.deploys.check_rollback(planned).await?);
        }
        Ok(())
    }

    /// Marks the plan's risks, and gives it its ID. A dry run lacks the client's risks, so the ID leaves them out.
    fn review_risks(
        &self,
        request: &DeployRequest,
        planned: &mut Planned,
    ) -> Result<(), DeployError> {
        let name = &planned.content.stack.name;
        let record = self.deploys.store.state().get(PROJECTS.named(name))?;
        let (history, _) = self.deploys.history(name)?;
        let is_release = matches!(request.source, Source::File | Source::Project(_));
        planned.plan.mark_risks(is_release, &record.accepted_risks);
        planned
            .plan
            .identify(history.deploys.last().map(|deploy| deploy.number));
        if let Some(project) = request.source.project() {
            planned.add(project.risks.iter().cloned());
            planned.plan.mark_risks(is_release, &record.accepted_risks);
        }
        Ok(())
    }

    /// Records whose preview a new stack is, or whose variables it inherits.
    async fn record_pattern(&self, name: &str, request: &DeployRequest) -> Result<(), DeployError> {
        let store = &self.deploys.store;
        if let Some(pattern) = &request.pattern {
            return previews::claim(store, pattern, name).await;
        }
        if let Some(pattern) = pattern_of(&store.state(), name, None)? {
            let preview = Preview {
                pattern,
                is_claimed: false,
            };
            store
                .compare_and_set(PREVIEWS.named(name).put(Some(&preview), Some(0))?)
                .await?;
        }
        Ok(())
    }

    /// Makes the changes that accompany a deploy.
    async fn accept(
        &self,
        request: &DeployRequest,
        planned: &Admitted<Planned>,
    ) -> Result<(), DeployError> {
        let Planned { content, plan, .. } = &**planned;
        let project = request.source.project();
        let store = &self.deploys.store;
        let record = store.state().get(PROJECTS.named(&content.stack.name))?;
        let stored = record.settings.choices;
        let wanted = content
            .options
            .settings
            .as_ref()
            .map(|settings| &settings.choices);
        if project.is_some_and(|project| stored != project.previous && Some(&stored) != wanted) {
            return Err(DeployError::Invalid(
                "another `swarmer up` has changed the stack's hosts, ports or mounts meanwhile: run the command again".to_owned(),
            ));
        }
        let started = project.and_then(|project| project.started);
        self.deploys.accept(content, plan, started).await?;
        let is_disabled = proxy::setting(&store.state())?.is_none();
        if let Some(setting) = project.and_then(|project| project.proxy.clone())
            && is_disabled
        {
            let commands = ProxyCommands {
                node: self.node,
                store,
                authority: self.authority,
            };
            let change = SettingChange {
                ca: setting.ca,
                certificates_only: Some(setting.certificates_only),
                ..SettingChange::default()
            };
            commands
                .enable(
                    Requester::Operator(request.by),
                    change,
                    &CaOptionsChange::default(),
                )
                .await?;
        }
        Ok(())
    }
}
