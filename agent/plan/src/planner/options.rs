//! How a stack is deployed.

use std::collections::{BTreeMap, BTreeSet};

use crate::deploys::project::{Command, Settings};
use crate::spec::Spec;
use crate::spec::stack::Stack;
use crate::stacks::objects::Strictness;
use crate::stacks::stack_changes::changes_mode;
use serde::{Deserialize, Serialize};
use swarmer_core::config::Secret;

use crate::spec::image::registry_of;
use crate::storage::Purpose;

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
    pub request: RequestOptions,
}

/// The options that only the plan of a deploy needs. They are not stored.
#[derive(Clone, Default)]
pub struct RequestOptions {
    /// The revision of the stored variables from which the stack was made.
    pub variables: u64,
    /// For a change of variables: the deploy from which the stack was made, and which must still be the newest.
    pub follows: Option<u64>,
    /// Those of `logins` that come from an earlier deploy, and not from the user.
    pub inherited_logins: BTreeSet<Secret>,
    /// For `swarmer up`: the services whose image tags are looked up again. The others keep their digests.
    pub pull: BTreeSet<String>,
    /// In a dry run: the services whose images have not been built yet.
    pub unbuilt: BTreeSet<String>,
    /// The server may pull an image to learn its `VOLUME`s.
    pub may_pull: bool,
    /// For `swarmer up`: the services that are no longer in the project.
    pub orphans: BTreeSet<String>,
    /// See [`crate::storage::Change::removed_hosts`].
    pub removed_hosts: BTreeSet<String>,
    /// See [`crate::storage::Change::predecessors`].
    pub predecessors: Vec<String>,
    /// Set for a rollback.
    pub back: Option<RollbackOptions>,
}

impl StackOptions {
    /// Whether these are the options of `swarmer env`, which alone repeats the services of `stack` in `others`.
    pub fn changes_only_variables(&self, stack: &Stack) -> bool {
        let mut others = self.others.iter().flat_map(|others| others.services.keys());
        others.any(|name| stack.services.contains_key(name))
    }

    /// Whether a service that the stack's definition lacks is removed.
    pub fn removes(&self, service: &str) -> bool {
        self.prune || self.unwanted.contains(service)
    }

    pub fn purpose(&self) -> Purpose {
        match (&self.request.back, self.request.follows) {
            (Some(_), _) => Purpose::Rollback,
            (None, Some(_)) => Purpose::Operation,
            (None, None) => Purpose::Release,
        }
    }

    pub fn is_rollback(&self) -> bool {
        self.request.back.is_some()
    }

    /// `unedited`: see [`crate::deploys::project::ProjectRecord::unedited`].
    pub fn strictness<'s>(&self, unedited: &'s BTreeSet<String>) -> Strictness<'s> {
        Strictness {
            refuses: self.command == Command::Up && !self.is_rollback(),
            unedited,
        }
    }

    /// Whether the service is removed and created again. `swarmer deploy` refuses a change of mode instead.
    pub fn recreates(&self, present: Option<&Spec>, wanted: &Spec) -> bool {
        self.command == Command::Up && present.is_some_and(|present| changes_mode(present, wanted))
    }

    pub fn login(&self, spec: &Spec) -> Option<&str> {
        let image = spec.image();
        let is_withheld = self.withheld_logins.contains(spec.name());
        let login = self.logins.get(registry_of(image)).filter(|_| !is_withheld);
        login.map(Secret::expose)
    }
}
