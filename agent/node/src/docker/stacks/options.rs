//! How a stack is deployed. The options are stored with the deploy, and their context is not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarmer_core::config::Secret;
use swarmer_plan::deploys::earlier_images::EarlierImages;
use swarmer_plan::deploys::project::{Command, Settings};
use swarmer_plan::image_copies::KeptImages;
use swarmer_plan::network::encryption::OverlayDefaults;
use swarmer_plan::policy::Admission;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::objects::Strictness;
use swarmer_plan::stacks::stack_changes::changes_mode;

use super::super::logins::LoginPlan;
use super::super::specs::registry_of;

/// Whether a deploy may write its next service.
pub type MayContinue = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

#[derive(Clone, Debug, Default)]
pub struct RollbackOptions {
    /// These services get their earlier replica count back. All others keep the present one.
    pub rescaled: BTreeSet<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StackOptions {
    /// Whether the services that are no longer in the stack are removed.
    pub prune: bool,
    /// The logins for registries, by host, as Docker's API takes them.
    pub logins: BTreeMap<String, Secret>,
    /// Only in deploys that 0.7.0 or earlier stored: the logins of earlier deploys that the runs of scheduled jobs
    /// still need, by repository.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub job_logins: BTreeMap<String, Secret>,
    /// These services get no login from `logins`, and keep the one that the Swarm has.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub withheld_logins: BTreeSet<String>,
    /// These services are removed even without `prune`: the orphans of `swarmer up`, or the services that were
    /// added after a rollback's target.
    pub unwanted: BTreeSet<String>,
    /// The jobs that a rollback does not run, and the unchanged services that it does not wait for.
    pub skipped: BTreeSet<String>,
    /// The services that Docker had given up on, with the `ForceUpdate` count that starts each again. A fixed
    /// count runs a job only once, however many executors write it.
    pub retries: BTreeMap<String, u64>,
    /// The IDs of the tasks that had stopped before this deploy.
    pub earlier_tasks: BTreeSet<String>,
    pub command: Command,
    /// The services that have finished if they exit during this deploy.
    pub may_finish: BTreeSet<String>,
    /// A deployer token has asked for this deploy, so its rules also apply to the automatic rollback.
    pub by_deployer: bool,
    /// What the project remembers after this deploy of `swarmer up`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<Settings>,
    /// For `swarmer up SERVICE`: the other services as they were last deployed, so that a rollback has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub others: Option<Stack>,
    #[serde(skip)]
    pub context: DeployContext,
}

/// What only the planner or the executor of a deploy needs. It is not stored.
#[derive(Clone, Default)]
pub struct DeployContext {
    /// The revision of the stored variables from which the stack was made.
    pub variables: u64,
    /// The stack was made from the deploy with this number, which must still be the newest.
    pub follows: Option<u64>,
    /// For a rollback: those of `logins` that come from an earlier deploy, and not from the user.
    pub inherited_logins: BTreeSet<Secret>,
    pub login_plan: LoginPlan,
    /// The deploy may start services whose data a restore has not brought back.
    pub accepts_missing_data: bool,
    /// The services with data that have not been edited since version 0.3.0 deployed them.
    pub unedited: BTreeSet<String>,
    /// What the policy has found out about a deployer's stack.
    pub admission: Admission,
    /// For a deployer: the services that only an operator may change.
    pub protected: BTreeSet<String>,
    /// For `swarmer up`: the services whose image tags are looked up again. The others keep their digests.
    pub pull: BTreeSet<String>,
    /// In a dry run: the services whose images have not been built yet.
    pub unbuilt: BTreeSet<String>,
    /// For the plan: the images that the stack can run without their own registry.
    pub kept_images: KeptImages,
    /// For the plan of `swarmer up`: the digests for the services that it creates.
    pub earlier_images: EarlierImages,
    /// For the executor, by service: the copy that the service names if its tasks are replaced.
    pub copies: BTreeMap<String, String>,
    /// Set for a rollback.
    pub back: Option<RollbackOptions>,
    /// The executor reads these from the cluster's settings.
    pub overlay: OverlayDefaults,
    /// The services that are written even if they are unchanged, which resumes their paused updates.
    pub resumed: BTreeSet<String>,
    pub may_continue: Option<MayContinue>,
}

impl StackOptions {
    /// Whether these are the options of `swarmer env`, which alone repeats the services of `stack` in `others`.
    pub(crate) fn changes_only_variables(&self, stack: &Stack) -> bool {
        let mut others = self.others.iter().flat_map(|others| others.services.keys());
        others.any(|name| stack.services.contains_key(name))
    }

    /// Whether a service that the stack's definition lacks is removed.
    pub(in crate::docker) fn removes(&self, service: &str) -> bool {
        self.prune || self.unwanted.contains(service)
    }

    pub(crate) fn strictness(&self) -> Strictness<'_> {
        Strictness {
            refuses: self.command == Command::Up && self.context.back.is_none(),
            unedited: &self.context.unedited,
        }
    }

    /// Whether the service is removed and created again. `swarmer deploy` refuses a change of mode instead.
    pub(in crate::docker) fn recreates(&self, present: Option<&Spec>, wanted: &Spec) -> bool {
        self.command == Command::Up && present.is_some_and(|present| changes_mode(present, wanted))
    }

    pub(crate) fn login(&self, spec: &Spec) -> Option<&str> {
        let image = spec.image();
        let is_withheld = self.withheld_logins.contains(spec.name());
        let login = self.logins.get(registry_of(image)).filter(|_| !is_withheld);
        login.map(Secret::expose)
    }
}
