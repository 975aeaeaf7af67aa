//! Keeps the services of a deploy with their data (safety.md, V10).

use std::collections::BTreeSet;

use swarmer_cluster::peers::inventory;
use swarmer_compose::anonymous_volume;
use swarmer_core::model::ClusterStatus;
use swarmer_plan::deploys::project::Command;
use swarmer_plan::operations::unguarded::{unguarded_nodes, unguarded_problems, written_with_data};
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::stack_changes::{Act, StackPlan, StackProblem};
use swarmer_plan::swarm::records::NODES;
use swarmer_plan::volumes::{
    GeneratedVolumes, HOST_DIRECTORIES, HostDirectories, StackPins, VOLUMES_ANONYMOUS,
    ambiguous_pins, anonymous_volume_problems, due_holds, hold_on, label_caches,
};

use super::admission::Server;
use super::{Content, DeployError, Deploys, PresentStack, safeguards};
use crate::docker::{Edit, StackOptions};

impl Server<'_> {
    /// Like [`Deploys::checked_plan`], but also names the anonymous volumes of a stack file, and adds the problems
    /// of the data that exists on the nodes.
    pub(super) async fn plan_with_data(
        &self,
        content: &mut Content,
        present: &PresentStack,
    ) -> Result<(StackPlan, bool), DeployError> {
        let is_stack_file = content.options.command == Command::Deploy;
        let generated = GeneratedVolumes {
            name: anonymous_volume,
        };
        if is_stack_file {
            generated.keep(&mut content.stack, &present.services);
        }
        let mut unplanned = Content {
            stack: content.stack.clone(),
            options: content.options.clone(),
        };
        let (mut plan, mut is_settled) = self.deploys.checked_plan(content).await?;
        let images = safeguards::image_volumes(self, &content.stack).await;
        let updates = plan.services.iter().any(|one| one.act == Act::Update);
        let has_data = !written_with_data(&content.stack, &plan).is_empty();
        let status = if updates || has_data || !plan.new_pins.is_empty() {
            Some((self.status)().await)
        } else {
            None
        };
        let members = status.iter().flat_map(|status| &status.members);
        let with_files: Vec<_> = members
            .flat_map(|member| member.reported(VOLUMES_ANONYMOUS))
            .collect();
        let missing = generated.missing(&content.stack, &plan, &images, &with_files);
        // The policy for deployers must see the new volumes, so the deploy is planned again.
        if is_stack_file && !missing.is_empty() {
            generated.add(&mut unplanned.stack, &missing);
            *content = unplanned;
            (plan, is_settled) = self.deploys.checked_plan(content).await?;
        }
        let anonymous = anonymous_volume_problems(&content.stack, &plan, &images, &with_files);
        plan.problems.extend(anonymous);
        if let Some(status) = &status {
            let ambiguous = ambiguous_pins(&plan.new_pins, status);
            plan.problems.extend(ambiguous);
            let unguarded = self.unguarded(&content.stack, &plan, status).await?;
            plan.problems.extend(unguarded);
        }
        Ok((plan, is_settled))
    }

    async fn unguarded(
        &self,
        stack: &Stack,
        plan: &StackPlan,
        status: &ClusterStatus,
    ) -> Result<Vec<StackProblem>, DeployError> {
        let recorded = self.deploys.store.state().get(NODES)?;
        let unguarded = unguarded_nodes(status, &recorded);
        if unguarded.is_empty() {
            return Ok(Vec::new());
        }
        let (nodes, _) = self.deploys.engine.nodes_and_swarm().await?;
        let services = written_with_data(stack, plan);
        Ok(unguarded_problems(&services, &unguarded, &nodes))
    }
}

impl Deploys {
    /// Adds the constraints that a stack file lacks, and returns their volumes. `swarmer up` writes its own.
    pub(super) async fn pin_by_default(
        &self,
        pins: &StackPins<'_>,
        stack: &mut Stack,
        options: &StackOptions,
    ) -> BTreeSet<String> {
        if options.command != Command::Deploy {
            return BTreeSet::new();
        }
        label_caches(stack);
        let mut volumes = pins.unpinned_data(stack, &options.context.protected);
        if options.context.back.is_some() {
            volumes.retain(|volume| !pins.pins.unpinned.contains_key(volume));
        }
        if !volumes.is_empty() {
            // Only the nodes know whether an external volume is a network share.
            let inventories = inventory::collect(&self.store, &[]).await.into_values();
            let existing = inventories.filter_map(|inventory| inventory.volumes);
            for volume in existing
                .flatten()
                .filter(|volume| volume.has_driver_options)
            {
                volumes.remove(&volume.name);
            }
        }
        pins.pin_writers(stack, &volumes);
        volumes
    }

    /// Records the nodes of the stack's host directories, and returns the stack as it runs.
    pub async fn record_host_directories(&self, stack: &str) -> Result<Observation, DeployError> {
        let present = self.engine.observe_stack(stack).await?;
        self.change_host_directories(|known| known.update(stack, &present))
            .await?;
        Ok(present)
    }

    pub async fn change_host_directories(
        &self,
        change: impl Fn(&mut HostDirectories),
    ) -> Result<(), DeployError> {
        let edit = |known: &mut HostDirectories| {
            change(known);
            Ok(())
        };
        self.store.update(HOST_DIRECTORIES, edit).await.map(drop)
    }

    /// Constrains the stack's services that have begun to write to a host directory. Their tasks keep running.
    pub(super) async fn hold_on_hosts(&self, stack: &str) -> Result<(), DeployError> {
        let present = self.record_host_directories(stack).await?;
        for (service, host) in due_holds(&present) {
            let edit = self.engine.edit_service(service, |_, spec| {
                Ok(if hold_on(spec, host) {
                    Edit::Write
                } else {
                    Edit::Skip
                })
            });
            edit.await?;
        }
        Ok(())
    }
}
