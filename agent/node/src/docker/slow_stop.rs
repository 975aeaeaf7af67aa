//! Adds and removes the constraint with which a service waits for its previous container (safety.md, V5).

use serde_json::{Value, json};
use swarmer_plan::spec::json::{container_spec, string};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::one_off::is_one_shot;
use swarmer_plan::spec::replicas::{PASSING, is_rolled_back};
use swarmer_plan::spec::slow_stop::{
    Writers, awaited, differ_in_tasks, exclusive_data, set_awaited,
};
use swarmer_plan::spec::task::TaskView;

use super::edit::Edit;
use super::error::EngineError;
use super::failover::{PREVIOUS_LOGIN, is_old, remove_label};
use super::lists::Filter;
use super::local::LocalEngine;
use super::sequence::Outdated as _;

impl LocalEngine {
    pub(crate) async fn writers(&self, spec: &Value) -> Result<Writers, EngineError> {
        if exclusive_data(container_spec(spec)).next().is_none() {
            return Ok(Writers::default());
        }
        let filter = match spec["Labels"][STACK_LABEL].as_str() {
            Some(stack) => Filter::stack(stack),
            None => Filter::services(&[string(&spec["Name"])]),
        };
        let (tasks, nodes) =
            tokio::try_join!(self.list_tasks(filter), self.list_nodes(Filter::ALL))?;
        Ok(Writers { tasks, nodes })
    }

    /// Call this before a node is drained or activated, because Swarm never waits for the tasks of a drained node.
    pub(crate) async fn protect_writers_on(
        &self,
        node: &str,
        is_drained: bool,
    ) -> Result<(), EngineError> {
        let mut tasks = self.list_tasks(Filter::nodes(&[node])).await?;
        tasks.retain(|task| TaskView::of(task).state().is_started());
        for service in self.list_services(Filter::ALL).await? {
            if is_one_shot(&service["Spec"])
                || tasks.iter().all(|task| task["ServiceID"] != service["ID"])
            {
                continue;
            }
            let writers = self.writers(&service["Spec"]).await?;
            let edit = |found: &Value, spec: &mut Value| {
                let is_here = writers
                    .of(found, spec)
                    .is_some_and(|writer| tasks.iter().any(|task| task["ID"] == writer.id()));
                writers.protect(found, spec, is_drained && is_here);
                Ok(if *spec == found["Spec"] {
                    Edit::Skip
                } else {
                    Edit::Write
                })
            };
            self.edit_service(string(&service["ID"]), edit).await?;
        }
        Ok(())
    }

    /// Removes the constraint, unless the service has changed since it was `found`.
    pub(crate) async fn end_wait(&self, found: &Value) -> Result<(), EngineError> {
        // A deploy must first see that Docker has rolled its update back.
        if is_rolled_back(found) && !is_old(&found["UpdatedAt"]) {
            return Ok(());
        }
        let mut wanted = found["Spec"].clone();
        let mut before = found["PreviousSpec"].clone();
        set_awaited(&mut wanted, None);
        // A rollback leaves this label behind.
        remove_label(&mut wanted, PASSING);
        if before.is_object() && differ_in_tasks(&before, &wanted) {
            // As in a failover, the service passes through its previous release, which thus stays the target of
            // `docker service rollback`. The constraint keeps that release from starting, now and in a rollback.
            set_awaited(&mut before, awaited(&found["Spec"]["TaskTemplate"]));
            before["Mode"] = wanted["Mode"].clone();
            before["RollbackConfig"]["Order"] = json!("stop-first");
            before["Labels"][PASSING] = json!(found["Version"]["Index"].to_string());
            // Docker refuses a release whose configs were removed.
            if let Ok(true) = self.write_over(found, PREVIOUS_LOGIN, &before).await {
                let passing = &before["Labels"][PASSING];
                return self
                    .complete(string(&found["ID"]), passing, |_| wanted.clone())
                    .await
                    .map(drop);
            }
        }
        match self.update_spec(found, &wanted).await {
            Err(error) if error.is_outdated() => Ok(()),
            result => result,
        }
    }
}
