//! Records the decision about each group of volumes, and starts its job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmer_core::model::{NodeId, UnixMillis};
use swarmer_core::state::State;
use swarmer_plan::deploys::DEPLOYS;
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::spec::pins::{ServiceVolumes, groups};
use swarmer_plan::volumes::concurrency::RESTORES_AT_ONCE;
use swarmer_plan::volumes::{
    Failure, Job, Next, Volume, VolumeJobKind, Volumes, VolumesInput, backup_that_delays_start,
    joins_backup, next,
};
use swarmer_runtime::pki::random;
use swarmer_runtime::task;

use super::Coordinator;
use crate::volumes::error::{Result, VolumeError};
use crate::volumes::jobs::Work;
use crate::volumes::{pinning, record};

/// Backups share the network and the disks with services, and scheduled ones yield to restores. A requested one may
/// run in addition.
const BACKUPS_AT_ONCE: usize = 2;

type Group = BTreeSet<String>;

/// The services that running deploys have yet to write, of the stacks that have a volume without a node.
pub(super) fn planned_services(
    state: &State,
    all: &Volumes,
    present: &[ServiceVolumes],
) -> Vec<ServiceVolumes> {
    let new = all.volumes.values().filter(|volume| volume.owner.is_none());
    let stacks: BTreeSet<&String> = new.filter_map(|volume| volume.stack.as_ref()).collect();
    let of_stack = |stack: &String| {
        let history = state.find(DEPLOYS.named(stack)).ok()??;
        let newest = history.deploys.last().filter(|_| history.removed.is_none());
        let verdict = verdict_of(state, newest?).filter(|verdict| verdict.outcome.is_none())?;
        let services = verdict.pinned_services.into_iter();
        Some(Vec::from_iter(
            services.filter_map(|service| service.unless_in(stack, present)),
        ))
    };
    stacks.into_iter().filter_map(of_stack).flatten().collect()
}

impl Coordinator {
    /// `recorded` is the record at the start of the round. Each decision sees those that were made before it.
    /// While the view lacks a node, no volume gets its first owner, because its data may be on that node (V1).
    pub(super) async fn dispatch(
        &mut self,
        view: &VolumesInput<'_>,
        recorded: &Volumes,
        lacks_node: bool,
    ) -> Result {
        let mut volumes = view.volumes.clone();
        let mut all = volumes.join_stack_requests(groups(volumes.volumes.keys(), view.services));
        let is_unpinning = |name: &String| {
            view.pins.unpinning.contains(name)
                && volumes
                    .volumes
                    .get(name)
                    .is_some_and(|volume| !volume.stopped)
        };
        all.retain(|group| !group.iter().any(is_unpinning));
        let is_new = |name: &String| {
            volumes
                .volumes
                .get(name)
                .is_some_and(|volume| volume.owner.is_none())
        };
        all.retain(|group| !(lacks_node && group.iter().any(is_new)));
        // The group with the oldest backup comes first.
        let newest = |name: &String| Some(volumes.volumes.get(name)?.backups.last()?.time);
        all.sort_by_key(|group| group.first().and_then(newest));
        for group in &all {
            let view = VolumesInput {
                volumes: &volumes,
                ..*view
            };
            let is_at_rest =
                |group: &Group| group.iter().all(|name| volumes.is_at_rest(name, recorded));
            if !is_at_rest(group) {
                self.label_during_backup(&view, group);
                continue;
            }
            let decision = self.within_limits(&view, group);
            let mut companions = Vec::new();
            if matches!(decision, Next::Start(Job::Backup { .. })) {
                for other in all
                    .iter()
                    .filter(|candidate| *candidate != group && is_at_rest(candidate))
                {
                    companions
                        .extend(joins_backup(&view, group, other).map(|server| (other, server)));
                }
            }
            let changed = self.follow(&view, group, decision, &companions).await?;
            volumes.volumes.extend(changed);
        }
        Ok(())
    }

    /// The decision about a group, unless too many jobs of that kind are running.
    fn within_limits(&self, view: &VolumesInput<'_>, group: &Group) -> Next {
        let decision = next(view, group);
        let mut volumes = group
            .iter()
            .filter_map(|name| view.volumes.volumes.get(name));
        let is_requested = volumes.any(|volume| volume.request.is_some());
        let running = |kind| {
            self.running
                .values()
                .filter(|(other, _)| *other == kind)
                .count()
        };
        let backups = running(VolumeJobKind::Backup);
        let restores = running(VolumeJobKind::Restore);
        let has_room = match &decision {
            Next::Start(Job::Backup { .. }) if is_requested => backups <= BACKUPS_AT_ONCE,
            Next::Start(Job::Backup { .. }) => backups + restores < BACKUPS_AT_ONCE,
            Next::Start(Job::Restore { .. }) => restores < RESTORES_AT_ONCE,
            _ => true,
        };
        if has_room { decision } else { Next::Nothing }
    }

    /// Records the decision and starts its job, unless the volumes have changed in the meantime. The `companions` are
    /// backed up in the same job. Returns the records that it has changed.
    async fn follow(
        &mut self,
        view: &VolumesInput<'_>,
        group: &Group,
        decision: Next,
        companions: &[(&Group, NodeId)],
    ) -> Result<BTreeMap<String, Volume>> {
        if matches!(decision, Next::Refuse(VolumeJobKind::Move, _)) {
            let forced = group.intersection(&view.pins.forced_moves).cloned();
            pinning::end_forced_moves(&self.context.store, forced.collect()).await?;
        }
        let mut before = view.volumes.select(group);
        let job_id = random::u64();
        for (other, _) in companions {
            before.extend(view.volumes.select(other));
        }
        let mut after = before.clone();
        for volume in after.values_mut() {
            apply(&decision, volume, job_id, view.now);
        }
        if after == before {
            return Ok(BTreeMap::new());
        }
        let recorded = record::change(&self.context.store, |all| {
            if before
                .iter()
                .any(|(name, volume)| all.volumes.get(name) != Some(volume))
            {
                return Err(VolumeError::Replaced);
            }
            all.volumes.extend(after.clone());
            Ok(())
        });
        match recorded.await {
            Err(VolumeError::Replaced) => return Ok(BTreeMap::new()),
            other => drop(other?),
        }
        if let Next::Start(job) = decision {
            let kind = job.kind();
            let work = |group| self.work(view, group, &after, (kind, job_id));
            let companions = companions
                .iter()
                .map(|(other, server)| (work(other), *server));
            let running = work(group).run(job, companions.collect());
            let running = task::spawn("job on volumes", running);
            self.running.insert(job_id, (kind, running.abort_on_drop()));
        }
        Ok(after)
    }

    /// The work of a job on one group. `records` has at least the volumes of that group.
    fn work(
        &self,
        view: &VolumesInput<'_>,
        group: &Group,
        records: &BTreeMap<String, Volume>,
        (kind, job_id): (VolumeJobKind, u64),
    ) -> Work {
        let own = group
            .iter()
            .filter_map(|name| Some((name.clone(), records.get(name)?.clone())));
        let volumes: BTreeMap<String, Volume> = own.collect();
        let mut services: Vec<ServiceVolumes> = view.services_of(group).cloned().collect();
        if kind == VolumeJobKind::Restore || volumes.values().any(|volume| volume.stopped) {
            // A shutdown or an earlier job may have stopped a database, which then exits successfully too.
            for service in &mut services {
                service.tasks.have_completed &= service.is_job;
            }
        }
        Work {
            context: Arc::clone(&self.context),
            job_id,
            volumes,
            services,
            nodes: view.nodes.to_vec(),
        }
    }

    /// Lets a service that is scaled up from 0 start while a backup, a check or a repair of its volumes runs.
    fn label_during_backup(&mut self, view: &VolumesInput<'_>, group: &Group) {
        let Some(job_id) = backup_that_delays_start(view, group) else {
            return;
        };
        if !self.running.contains_key(&job_id) || self.labelling.contains_key(&job_id) {
            return;
        }
        let work = self.work(
            view,
            group,
            &view.volumes.volumes,
            (VolumeJobKind::Backup, job_id),
        );
        let task = task::spawn("label during a backup", work.label_during_backup());
        self.labelling.insert(job_id, task.abort_on_drop());
    }
}

fn apply(decision: &Next, volume: &mut Volume, job_id: u64, time: UnixMillis) {
    match decision {
        Next::Nothing => volume.unblock(),
        Next::Blocked(why, code) => {
            volume.blocked = Some(why.clone());
            volume.blocked_code.clone_from(code);
            volume.failures.remove(&VolumeJobKind::Pin);
        }
        Next::Start(job) => {
            volume.unblock();
            volume.job = Some((job.kind(), job_id));
            volume.destination = job.destination();
        }
        Next::Refuse(kind, why) => {
            let why = why.clone();
            volume.end(*kind, Some(Failure { time, why }));
        }
    }
}
