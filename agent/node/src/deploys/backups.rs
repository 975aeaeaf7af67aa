//! Has the stack's volumes backed up before a deploy writes anything (D5). The volumes' coordinator makes the backup.

use swarmer_plan::deploys::backups::NewDeploy;
use swarmer_plan::deploys::rollout::RolloutStep;
use swarmer_plan::deploys::verdict::{Verdict, verdict_of};
use swarmer_plan::deploys::{Deploy, History};
use swarmer_plan::stacks::masking::mask_texts;
use swarmer_plan::stacks::stack_changes::StackPlan;
use swarmer_plan::volumes::{PlannedService, VOLUMES, Volumes};
use swarmer_runtime::task::clock;

use super::{Content, DeployError, Deploys};

impl Deploys {
    /// Adds to the verdict of a new deploy which data it must back up, and what its new volumes need from their node.
    pub(super) fn with_data_plan(
        &self,
        verdict: &Verdict,
        content: &Content,
        plan: &StackPlan,
        history: &History,
    ) -> Result<Verdict, DeployError> {
        let state = self.store.state();
        let volumes = state.get(VOLUMES)?;
        let deploy = NewDeploy {
            stack: &content.stack,
            plan,
            skipped: &content.options.skipped,
            history,
            volumes: &volumes,
            begun: verdict.begun,
        };
        let previous = history.deploys.last();
        let previous = previous.and_then(|last| verdict_of(&state, last)?.backup);
        Ok(Verdict {
            backup: deploy.backup(previous.as_ref()),
            pinned_services: PlannedService::all_of(&content.stack, &volumes),
            ..verdict.clone()
        })
    }

    /// Takes the next step of the deploy's backup, and returns `None` once the deploy may write. The progress is in
    /// the verdict, so that the next executor continues with it.
    pub(super) async fn back_up_first(
        &self,
        deploy: &Deploy,
        content: &Content,
    ) -> Result<Option<RolloutStep>, DeployError> {
        let verdict = verdict_of(&self.store.state(), deploy).unwrap_or_default();
        let Some(before) = verdict.backup.clone().filter(|backup| !backup.is_over) else {
            return Ok(None);
        };
        let now = clock::unix_millis();
        let is_late = now >= verdict.deadline;
        if before.stop_reason.is_some() {
            return Ok(before.step(is_late));
        }
        let mut after = before.clone();
        let advance = |volumes: &mut Volumes| {
            after = before.clone();
            after.advance(volumes, now, &verdict);
            Ok::<_, DeployError>(())
        };
        self.store.update(VOLUMES, advance).await?;
        if after != before {
            // Both may quote the output of a pre-backup command.
            let texts = after.warning.iter_mut().chain(&mut after.stop_reason);
            mask_texts(&content.stack, texts);
            self.change_verdict(deploy, |verdict| verdict.backup = Some(after.clone()))
                .await?;
            tracing::info!(
                stack = content.stack.name,
                deploy = deploy.number,
                has_ended = after.is_over,
                "the backup before a deploy has advanced"
            );
        }
        Ok(after.step(is_late))
    }
}
