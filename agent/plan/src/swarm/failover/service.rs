//! What failover reads from a replicated service.

use serde_json::Value;

use super::NoFailover;
use super::capacity::Demand;
use super::image_volumes::image_key;
use crate::spec::replicas::{FAILOVER_LABEL, PASSING, Replicas, TEMPORARY_REPLICAS};
use crate::spec::views::MountView;
use crate::spec::{Service, Spec};

/// The state of a service's rolling update or rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateState {
    Settled,
    Running,
    /// Any write to the service would resume the update that has failed.
    Paused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedService {
    pub id: String,
    pub name: String,
    pub version: u64,
    pub replicas: Replicas,
    pub update: UpdateState,
    /// The service has not changed for some seconds, so Swarm has acted on the last change or never will.
    pub quiet: bool,
    /// The service was changed so recently that its temporary replicas may still be starting.
    pub is_recent: bool,
    /// Swarm keeps more tasks than there are replicas. Its orchestrator drops a scale-down if a task changes
    /// state at that moment, and tries again only when the service is updated.
    pub surplus: bool,
    /// Why the specification rules out temporary replicas.
    pub obstacle: Option<NoFailover>,
    /// An operator has set the replica count since the label of temporary replicas was written.
    pub scaled: bool,
    /// See [`is_half_way`].
    pub half_way: bool,
    /// The last update was part of a failover or ended one, so Swarm may have forgotten pending tasks.
    pub follows_failover: bool,
    /// Docker counts more or fewer running tasks than replicas.
    pub counts_differ: bool,
    /// The service's key in [`super::Failovers::volumes`].
    pub image_key: String,
    pub(super) placement: Value,
    pub(super) demand: Demand,
}

impl ReplicatedService {
    /// Reads a service as Docker lists it. `None`: it is not replicated.
    pub fn read(service: &Service, quiet: bool) -> Option<Self> {
        let replicas = Replicas::of_service(service)?;
        let id = Some(service.id()).filter(|id| !id.is_empty())?;
        let spec = service.spec();
        let previous = service.previous_spec();
        let follows_failover =
            previous.has_label(TEMPORARY_REPLICAS) || previous.has_label(PASSING);
        Some(Self {
            id: id.to_owned(),
            name: spec.name().to_owned(),
            version: service.version(),
            replicas,
            update: match service.update_state() {
                "" | "completed" | "rollback_completed" => UpdateState::Settled,
                "updating" | "rollback_started" => UpdateState::Running,
                _ => UpdateState::Paused,
            },
            quiet,
            is_recent: false,
            surplus: false,
            obstacle: obstacle(spec),
            scaled: spec.has_label(TEMPORARY_REPLICAS) && replicas.stand_ins == 0,
            half_way: service.is_half_way(),
            follows_failover,
            counts_differ: service.running_tasks() != service.desired_tasks(),
            image_key: image_key(id, spec.image()),
            placement: spec.template().placement().clone(),
            demand: Demand::read(spec.template(), spec.ports()),
        })
    }
}

fn obstacle(spec: &Spec) -> Option<NoFailover> {
    let is_on = |value: &str| ["on", "true"].contains(&value.trim().to_lowercase().as_str());
    // A read-only volume counts too, because it would be empty on another node.
    let keeps_data = |mount: MountView| match mount.kind() {
        "tmpfs" | "image" => false,
        "bind" | "npipe" => !mount.is_read_only(),
        _ => true,
    };
    if !spec.find_label(FAILOVER_LABEL).is_none_or(is_on) {
        Some(NoFailover::TurnedOff)
    } else if spec.mounts().any(keeps_data) {
        Some(NoFailover::Volume)
    } else if spec.restart_condition() == "none" {
        Some(NoFailover::RunsOnce)
    } else {
        None
    }
}
