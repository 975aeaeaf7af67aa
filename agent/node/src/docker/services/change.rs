//! An operator's changes of one service: scale, stop, start, restart, a new image and rollback.

use serde_json::{Value, json};
use swarmer_plan::operations::change_check::{ServiceChange, unstoppable};
use swarmer_plan::operations::start_check::is_idle;
use swarmer_plan::spec::job_labels::is_template;
use swarmer_plan::spec::json::container_spec;
use swarmer_plan::spec::replicas::Replicas;
use swarmer_plan::spec::slow_stop::{Writers, differ_in_tasks};
use swarmer_plan::spec::stopped::{self, MISSING_DATA_LABEL};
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
        let mut pinned = Value::Null;
        match &change {
            ServiceChange::RollBack => return self.roll_back(name, writers).await,
            ServiceChange::Image(image) => {
                pinned["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
                self.pin_image(&mut pinned, None).await;
            }
            _ => {}
        }
        let edited = self.edit_service(name, |found, spec| {
            let edit = apply(name, &change, &pinned, found, spec)?;
            let replaces_tasks = differ_in_tasks(&found["Spec"], spec);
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
    pinned: &Value,
    found: &Value,
    spec: &mut Value,
) -> Result<Edit, EngineError> {
    let starts_tasks = matches!(
        change,
        ServiceChange::Replicas(1..) | ServiceChange::Restart
    );
    if starts_tasks && is_template(spec) {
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
    let task = &mut spec["TaskTemplate"];
    match change {
        ServiceChange::Stop => {
            let replicas = Replicas::of_service(found).map_or(1, |count| count.asked);
            stopped::stop(spec, replicas);
        }
        ServiceChange::Start => stopped::start(spec),
        ServiceChange::Replicas(count) => {
            let missing_data = spec["Labels"].get(MISSING_DATA_LABEL).cloned();
            stopped::start(spec);
            if let Some(reasons) = missing_data.filter(|_| *count == 0 && is_idle(&found["Spec"])) {
                spec["Labels"][MISSING_DATA_LABEL] = reasons;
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
            task["ContainerSpec"]["Image"] = container_spec(pinned)["Image"].clone();
            if let Some(platforms) = pinned.pointer("/TaskTemplate/Placement/Platforms") {
                task["Placement"]["Platforms"] = platforms.clone();
            }
        }
        ServiceChange::Restart => {
            let times = task["ForceUpdate"].as_u64().unwrap_or(0);
            task["ForceUpdate"] = json!(times + 1);
        }
        ServiceChange::RollBack => return Ok(Edit::Skip),
    }
    Ok(Edit::Write)
}
