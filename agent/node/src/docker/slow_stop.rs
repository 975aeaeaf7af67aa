//! Adds and removes the constraint with which a service waits for its previous container (safety.md, V5).

use swarmer_plan::spec::json::container_spec;
use swarmer_plan::spec::replicas::PASSING;
use swarmer_plan::spec::slow_stop::{Writers, awaited, exclusive_data};
use swarmer_plan::spec::{Service, Spec};

use super::edit::Edit;
use super::error::EngineError;
use super::failover::{PREVIOUS_LOGIN, is_old};
use super::lists::Filter;
use super::local::LocalEngine;
use super::sequence::Outdated as _;

impl LocalEngine {
    pub(crate) async fn writers(&self, spec: &Spec) -> Result<Writers, EngineError> {
        if exclusive_data(container_spec(spec)).next().is_none() {
            return Ok(Writers::default());
        }
        let filter = match spec.stack() {
            Some(stack) => Filter::stack(stack),
            None => Filter::services(&[spec.name()]),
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
        tasks.retain(|task| task.state().is_started());
        for service in self.list_services(Filter::ALL).await? {
            if service.spec().is_one_shot() || service.tasks_in(&tasks).count() == 0 {
                continue;
            }
            let writers = self.writers(service.spec()).await?;
            let edit = |found: &Service, spec: &mut Spec| {
                let mut ids = tasks.iter().map(|task| task.id());
                let writer = writers.of(found, spec);
                let is_here = writer.is_some_and(|writer| ids.any(|id| id == writer.id()));
                writers.protect(found, spec, is_drained && is_here);
                Ok(if spec == found.spec() {
                    Edit::Skip
                } else {
                    Edit::Write
                })
            };
            self.edit_service(service.id(), edit).await?;
        }
        Ok(())
    }

    /// Removes the constraint, unless the service has changed since it was `found`.
    pub(crate) async fn end_wait(&self, found: &Service) -> Result<(), EngineError> {
        // A deploy must first see that Docker has rolled its update back.
        if found.is_rolled_back() && !is_old(&found["UpdatedAt"]) {
            return Ok(());
        }
        let mut wanted = found.spec().clone();
        let mut before = found.previous_spec().clone();
        wanted.set_awaited(None);
        // A rollback leaves this label behind.
        wanted.remove_label(PASSING);
        if before.is_object() && before.differs_in_tasks(&wanted) {
            // As in a failover, the service passes through its previous release, which thus stays the target of
            // `docker service rollback`. The constraint keeps that release from starting, now and in a rollback.
            before.set_awaited(awaited(found.spec().template().0));
            before.set_mode(wanted.mode().clone());
            before.set_rollback_order("stop-first");
            let passing = found.version().to_string();
            before.set_label(PASSING, passing.as_str());
            // Docker refuses a release whose configs were removed.
            if let Ok(true) = self.write_over(found, PREVIOUS_LOGIN, &before).await {
                return self
                    .complete(found.id(), &passing, |_| wanted.clone())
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
