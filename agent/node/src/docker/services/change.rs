//! An operator's changes of one service: scale, stop, start, restart, a new image and rollback.

use serde_json::json;
use swarmer_plan::operations::change_check::{ServiceChange, unstoppable};
use swarmer_plan::operations::start_check::is_idle;
use swarmer_plan::spec::replicas::Replicas;
use swarmer_plan::spec::slow_stop::Writers;
use swarmer_plan::spec::stopped::MISSING_DATA_LABEL;
use swarmer_plan::spec::{Service, Spec};
use swarmer_plan::stacks::retired_jobs;

use crate::docker::{Edit, EngineError, LocalEngine};

impl LocalEngine {
    /// For callers that have waited for the service's containers themselves.
    pub async fn change_service(
        &self,
        name: &str,
        change: ServiceChange,
    ) -> Result<(), EngineError> {
        self.change_after(&Writers::default(), name, change).await
    }

    /// Changes the service so that its next task waits for these writers (V5).
    /// A new image gets its digest if a registry provides it, so that all nodes run the same image.
    pub async fn change_after(
        &self,
        writers: &Writers,
        name: &str,
        change: ServiceChange,
    ) -> Result<(), EngineError> {
        let mut pinned = Spec::default();
        match &change {
            ServiceChange::RollBack => return self.roll_back(name, writers).await,
            ServiceChange::Image(image) => {
                pinned.set_image(image.as_str());
                self.pin_image(&mut pinned, None).await;
            }
            _ => {}
        }
        let edited = self.edit_service(name, |found, spec| {
            let edit = apply(name, &change, &pinned, found, spec)?;
            let replaces_tasks = found.spec().differs_in_tasks(spec);
            writers.protect(found, spec, replaces_tasks);
            Ok(edit)
        });
        edited.await.map(drop)
    }
}

/// `pinned` is a specification with only the new image and its platforms.
fn apply(
    name: &str,
    change: &ServiceChange,
    pinned: &Spec,
    found: &Service,
    spec: &mut Spec,
) -> Result<Edit, EngineError> {
    let starts_tasks = matches!(
        change,
        ServiceChange::Replicas(1..) | ServiceChange::Restart
    );
    if starts_tasks && spec.is_job_template() {
        return Err(EngineError::refused(
            "service update",
            format!(
                "{name} is a scheduled job, which cannot be scaled or restarted: use `swarmer job run {name}`"
            ),
        ));
    }
    if let Some(obstacle) = unstoppable(spec)
        && matches!(change, ServiceChange::Stop | ServiceChange::Start)
    {
        return Err(EngineError::refused("service update", obstacle.problem));
    }
    if matches!(change, ServiceChange::Restart | ServiceChange::Image(_)) {
        retired_jobs::reactivate(spec);
    }
    match change {
        ServiceChange::Stop => {
            let replicas = Replicas::of_service(found).map_or(1, |count| count.asked);
            spec.stop(replicas);
        }
        ServiceChange::Start => spec.start(),
        ServiceChange::Replicas(count) => {
            let missing_data = spec.labels().get(MISSING_DATA_LABEL).cloned();
            spec.start();
            if let Some(reasons) = missing_data.filter(|_| *count == 0 && is_idle(found.spec())) {
                spec.set_label(MISSING_DATA_LABEL, reasons);
            }
            let replicated = spec["Mode"].get_mut("Replicated");
            let replicated = replicated.ok_or_else(|| {
                EngineError::refused(
                    "service scale",
                    "a global service runs one task on every node and cannot be scaled",
                )
            })?;
            *replicated = json!({ "Replicas": count });
        }
        ServiceChange::Image(_) => {
            spec.set_image(pinned.image());
            if let Some(platforms) = pinned.pointer("/TaskTemplate/Placement/Platforms") {
                spec.set_platforms(platforms.clone());
            }
        }
        ServiceChange::Restart => spec.set_force_update(spec.force_update() + 1),
        ServiceChange::RollBack => return Ok(Edit::Skip),
    }
    Ok(Edit::Write)
}
