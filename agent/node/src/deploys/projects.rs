//! Reads and writes what the cluster remembers about a Compose project.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmer_plan::deploys::Progress;
use swarmer_plan::deploys::project::{Command, PROJECTS, ProjectRecord, Settings, own_volumes};
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::spec::json::string;
use swarmer_plan::stacks::rollback::volumes;

use super::{DeployError, Deploys};

/// A stack as it is in the Swarm now.
pub struct PresentStack {
    /// The specifications of its services, by name.
    pub services: BTreeMap<String, Value>,
    /// `None`: the stack does not exist, so either command may deploy it.
    pub command: Option<Command>,
}

impl Deploys {
    pub async fn present(&self, stack: &str) -> Result<PresentStack, DeployError> {
        self.store.linearize().await?;
        let services = self.engine.observe_stack(stack).await?.services.into_iter();
        let specs = services.map(|mut service| service["Spec"].take());
        let services: BTreeMap<String, Value> = specs
            .map(|spec| (string(&spec["Name"]).to_owned(), spec))
            .collect();
        let (history, _) = self.history(stack)?;
        let newest = history.deploys.last().filter(|_| history.removed.is_none());
        let exists =
            !services.is_empty() || newest.is_some_and(|one| one.progress == Progress::Wanted);
        let verdict = newest.and_then(|newest| verdict_of(&self.store.state(), newest));
        let command = exists.then(|| verdict.map(|one| one.command).unwrap_or_default());
        Ok(PresentStack { services, command })
    }

    /// Adds the volumes of these services to the stack's record, and drops those that they mount as external ones.
    /// Replaces the settings of `swarmer up` if there are any.
    pub async fn remember(
        &self,
        stack: &str,
        services: &BTreeMap<String, Value>,
        settings: Option<&Settings>,
    ) -> Result<(), DeployError> {
        let own = own_volumes(stack, services.values());
        let edit = |record: &mut ProjectRecord| {
            for volume in services.values().flat_map(volumes) {
                record.volumes.remove(volume);
            }
            record.volumes.extend(own.iter().cloned());
            if let Some(settings) = settings {
                record.settings.clone_from(settings);
            }
            Ok(())
        };
        self.store
            .update(PROJECTS.named(stack), edit)
            .await
            .map(drop)
    }

    pub async fn forget_volume(&self, stack: &str, volume: &str) -> Result<(), DeployError> {
        self.change_owners(|owners| owners.forget_volume(stack, volume))
            .await?;
        let edit = |record: &mut ProjectRecord| {
            record.volumes.remove(volume);
            Ok(())
        };
        self.store
            .update(PROJECTS.named(stack), edit)
            .await
            .map(drop)
    }

    /// Deletes the record together with the history of a removed stack, unless the stack still has data.
    pub(super) async fn forget_project(&self, stack: &str) -> Result<(), DeployError> {
        self.change_owners(|owners| owners.forget_stack(stack))
            .await?;
        let record = PROJECTS.named(stack);
        let (found, index) = record.read(&self.store.state())?;
        if found.is_some_and(|found| found.volumes.is_empty()) {
            self.store
                .compare_and_set(record.put(None, Some(index))?)
                .await?;
        }
        Ok(())
    }
}
