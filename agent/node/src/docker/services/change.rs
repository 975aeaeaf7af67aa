//! An operator's changes of one service: scale, stop, start, restart, a new image and rollback.

use swarmer_plan::operations::change_check::{ServiceChange, ServicePlan};
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::slow_stop::Writers;
use swarmer_plan::stacks::admission::Admitted;

use crate::docker::{Edit, EngineError, LocalEngine};

impl LocalEngine {
    /// Replaces the tasks of a service whose containers the caller has stopped or moved itself.
    pub(crate) async fn restart_service(&self, name: &str) -> Result<(), EngineError> {
        let restart = self.edit_service(name, |found, spec| {
            *spec = ServiceChange::Restart.applied_to(found);
            Writers::default().protect(found, spec, true);
            Ok(Edit::Write)
        });
        restart.await.map(drop)
    }

    /// Gives a new image its digest if a registry provides it, so that all nodes run the same image. Returns a
    /// specification with only the image and its platforms.
    pub(crate) async fn resolve_image(&self, image: &str) -> Spec {
        let mut spec = Spec::with_image(image);
        self.pin_image(&mut spec, None).await;
        spec
    }

    /// Changes the service so that its next task waits for these writers (V5).
    pub(crate) async fn change_service(
        &self,
        plan: &Admitted<ServicePlan>,
        writers: &Writers,
    ) -> Result<(), EngineError> {
        let image = match &plan.change {
            ServiceChange::RollBack => return self.roll_back(plan, writers).await,
            ServiceChange::Image(image) => self.resolve_image(image).await,
            _ => Spec::default(),
        };
        let edited = self.edit_service(&plan.name, |found, spec| {
            *spec = plan.applied_to(found);
            if let Some(platforms) = image.pointer("/TaskTemplate/Placement/Platforms") {
                spec.set_platforms(platforms.clone());
            }
            let replaces_tasks = found.spec().differs_in_tasks(spec);
            writers.protect(found, spec, replaces_tasks);
            Ok(Edit::Write)
        });
        edited.await.map(drop)
    }
}
