//! Adds and removes the constraint with which a service waits for its previous container (safety.md, V5).

use serde_json::Value;
use swarmer_plan::spec::json::container_spec;
use swarmer_plan::spec::one_off::is_one_shot;
use swarmer_plan::spec::replicas::{PASSING, is_rolled_back};
use swarmer_plan::spec::slow_stop::{
    Writers, awaited, differ_in_tasks, exclusive_data, set_awaited,
};
use swarmer_plan::spec::task::TaskView;
use swarmer_plan::spec::views::{ServiceView, SpecView, spec_of};

use super::edit::Edit;
use super::error::EngineError;
use super::failover::{PREVIOUS_LOGIN, is_old};
use super::lists::Filter;
use super::local::LocalEngine;
use super::sequence::Outdated as _;

impl LocalEngine {
    pub(crate) async fn writers(&self, spec: &Value) -> Result<Writers, EngineError> {
        if exclusive_data(container_spec(spec)).next().is_none() {
            return Ok(Writers::default());
        }
        let filter = match SpecView(spec).stack() {
            Some(stack) => Filter::stack(stack),
            None => Filter::services(&[SpecView(spec).name()]),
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
            if is_one_shot(spec_of(&service)) || TaskView::all_of(&tasks, &service).count() == 0 {
                continue;
            }
            let writers = self.writers(spec_of(&service)).await?;
            let edit = |found: &Value, spec: &mut Value| {
                let mut ids = tasks.iter().map(|task| TaskView::of(task).id());
                let writer = writers.of(found, spec);
                let is_here = writer.is_some_and(|writer| ids.any(|id| id == writer.id()));
                writers.protect(found, spec, is_drained && is_here);
                Ok(if spec == spec_of(found) {
                    Edit::Skip
                } else {
                    Edit::Write
                })
            };
            self.edit_service(ServiceView(&service).id(), edit).await?;
        }
        Ok(())
    }

    /// Removes the constraint, unless the service has changed since it was `found`.
    pub(crate) async fn end_wait(&self, found: &Value) -> Result<(), EngineError> {
        // A deploy must first see that Docker has rolled its update back.
        if is_rolled_back(found) && !is_old(&found["UpdatedAt"]) {
            return Ok(());
        }
        let mut wanted = spec_of(found).clone();
        let mut before = ServiceView(found).previous_spec().0.clone();
        set_awaited(&mut wanted, None);
        // A rollback leaves this label behind.
        SpecView::remove_label(&mut wanted, PASSING);
        if before.is_object() && differ_in_tasks(&before, &wanted) {
            // As in a failover, the service passes through its previous release, which thus stays the target of
            // `docker service rollback`. The constraint keeps that release from starting, now and in a rollback.
            set_awaited(&mut before, awaited(ServiceView(found).spec().template().0));
            SpecView::set_mode(&mut before, SpecView(&wanted).mode().clone());
            SpecView::set_rollback_order(&mut before, "stop-first");
            let passing = ServiceView(found).version().to_string();
            SpecView::set_label(&mut before, PASSING, passing.as_str());
            // Docker refuses a release whose configs were removed.
            if let Ok(true) = self.write_over(found, PREVIOUS_LOGIN, &before).await {
                return self
                    .complete(ServiceView(found).id(), &passing, |_| wanted.clone())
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
