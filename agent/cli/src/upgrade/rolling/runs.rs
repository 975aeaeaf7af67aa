//! A node is drained only after its runs of scheduled jobs and of `swarmer run` have ended, because nothing repeats them.

use swarmer_core::model::{ClusterStatus, MemberSummary};
use swarmer_runtime::task::clock;

use super::{Orchestrator, StepOutcome};
use crate::upgrade::node_actions::{NodeActions, unfinished_run};

impl Orchestrator<'_> {
    /// Returns `None` if the node has no run, or if the upgrade has waited long enough.
    pub(super) async fn wait_for_runs(
        &mut self,
        member: &MemberSummary,
        status: &ClusterStatus,
    ) -> Option<StepOutcome> {
        if !NodeActions::is_in_swarm(member) {
            return None;
        }
        let acts = NodeActions::of(self.connect, status, &self.roll);
        // The drain asks the same question, and reports its failure.
        let node = acts.swarm_node(member).await.ok()?;
        let run = unfinished_run(&node)?;
        let hand = self.node_progress.entry(member.id).or_default();
        if hand.waits_for_runs.get_or_insert_with(clock::now).elapsed() >= self.options.jobs {
            return None;
        }
        // The drain's timeout begins afterwards.
        self.roll.machine(member.id)?.since = clock::unix_millis();
        Some(StepOutcome::Waits(format!(
            "waiting for the job {run} to finish"
        )))
    }
}
