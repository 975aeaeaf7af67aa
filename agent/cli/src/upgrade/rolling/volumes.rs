//! A machine's pinned volumes move before it is drained, since that would stop their services for the whole copy.

use swarmer_core::model::{ClusterStatus, NodeId};
use swarmer_plan::volumes::{Summary, VolumeJobKind, pinned};
use swarmer_runtime::task::clock;

use super::{Orchestrator, StepOutcome};
use crate::client::connect;
use crate::client::volumes::{VOLUMES, path};
use crate::failure::Failure;
use crate::upgrade::node_actions::NodeActions;

impl Orchestrator<'_> {
    /// `None`: it has none.
    pub(super) async fn move_volumes(
        &mut self,
        node: NodeId,
        status: &ClusterStatus,
    ) -> Result<Option<StepOutcome>, Failure> {
        if pinned(status).is_empty() {
            return Ok(None);
        }
        let acts = NodeActions::of(self.connect, status, &self.roll);
        let server = acts.client(acts.newest(None)?)?;
        let all: Vec<Summary> = connect::read(&server, VOLUMES).await?;
        let must_move = |volume: &&Summary| {
            volume.node == Some(node) && (self.roll.moves(volume) || volume.is_moving())
        };
        let Some(volume) = all.iter().find(must_move) else {
            return Ok(None);
        };
        let name = &volume.name;
        let hand = self.node_progress.entry(node).or_default();
        match volume.failures.get(&VolumeJobKind::Move) {
            _ if volume.is_moving() => {}
            Some(failure) if hand.moving.as_ref() == Some(name) => {
                return Ok(Some(StepOutcome::Stops(format!(
                    "cannot move volume {name}: {}",
                    failure.why
                ))));
            }
            _ => {
                // From a new machine it need not move again.
                let new = self
                    .roll
                    .machines
                    .iter()
                    .filter_map(|machine| machine.successor);
                let new: Vec<String> = new.map(|id| id.to_string()).collect();
                let path = format!("{}?prefer={}", path("-move", name), new.join(","));
                connect::put(&server, &path, "").await?;
                hand.moving = Some(name.clone());
            }
        }
        // The time for its tasks begins afterwards.
        if let Some(machine) = self.roll.machine(node) {
            machine.since = clock::unix_millis();
        }
        Ok(Some(StepOutcome::Waits(format!("moving volume {name}"))))
    }
}
