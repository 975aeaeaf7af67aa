//! A server's engine that stops in an orderly way.
//!
//! When the Swarm's leader just stops, nobody can change the Swarm for 10 to 15 s. When it is demoted
//! before, another manager leads after half a second. It is promoted again when its engine is back.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Member, MemberStatus, NodeId, Role};

use super::leader_plan::may_demote;
use super::records::{Indexed, Records};
use super::types::SwarmView;
use super::view::{SwarmInput, SwarmStep};

/// An engine that answers so long after the last change of its record runs again, or was not stopped: its
/// demotion may take up to 9 s before it stops. One that is promoted sooner after that needs half a minute
/// for it, or stays a manager that nobody reaches.
const IS_BACK_AFTER: Duration = Duration::from_secs(10);

/// The server whose engine is stopped. Until it is back, it is not promoted, and no other engine is
/// demoted for a stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopping {
    pub node: NodeId,
    /// The engine is no manager any more, but may not have a worker's certificate yet. If it started
    /// with the old one, it would join the managers in a way that makes it crash when it is promoted
    /// (Docker 20.10).
    pub half_demoted: bool,
}

impl Records {
    /// The record of this stop, and the index of the one that it replaces;
    /// otherwise the server whose engine is stopped already. One that has failed does not count.
    pub fn announce_stop(
        &self,
        stop: Stopping,
        members: &BTreeMap<NodeId, Member>,
    ) -> Result<Indexed<Stopping>, NodeId> {
        let present = self.stopping.as_ref();
        let other = present
            .map(|at| at.value.node)
            .filter(|id| *id != stop.node);
        let status = |id| members.get(&id).map(|member| member.status);
        match other {
            Some(id) if status(id).is_some_and(|status| status != MemberStatus::Failed) => Err(id),
            _ => Ok(Indexed {
                value: stop,
                index: present.map_or(0, |at| at.index),
            }),
        }
    }

    /// Whether `node`'s engine was announced to stop, and is not back yet.
    pub fn is_stopping(&self, node: NodeId) -> bool {
        self.stop_of(node).is_some()
    }

    /// The record of `node`'s stop.
    pub fn stop_of(&self, node: NodeId) -> Option<&Indexed<Stopping>> {
        self.stopping.as_ref().filter(|at| at.value.node == node)
    }

    pub(super) fn is_half_demoted(&self, node: NodeId) -> bool {
        self.stop_of(node).is_some_and(|at| at.value.half_demoted)
    }
}

/// Whether `engine`, which is about to stop, must be demoted first: it leads the Swarm, and all other
/// managers work.
pub fn must_hand_over(swarm: &SwarmView, engine: &str) -> bool {
    let mut managers = swarm.nodes.iter().filter(|node| node.manager);
    let count = managers.clone().count();
    let leads = managers
        .clone()
        .any(|node| node.leader && node.id == engine);
    leads && may_demote(count, count) && managers.all(|node| node.reachable && node.ready)
}

/// The step that ends the record of this node's stop, if its engine is back.
pub(super) fn step(view: &SwarmInput<'_>) -> Option<SwarmStep> {
    if view.role != Role::Server {
        return None;
    }
    let known_for = view.stopping?;
    let stop = view.records.stop_of(view.me)?;
    let changing = stop.value.half_demoted && view.engine.manager;
    (known_for >= IS_BACK_AFTER && !changing).then_some(SwarmStep::EndStop(stop.index))
}
