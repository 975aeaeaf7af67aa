//! The labels that make a service a scheduled job. `plan::jobs` interprets their values.

use serde_json::Value;

use crate::spec::Spec;

pub const CRON_LABEL: &str = "swarmer.cron";
pub const TIME_ZONE_LABEL: &str = "swarmer.cron.timezone";
pub const TIMEOUT_LABEL: &str = "swarmer.cron.timeout";
pub const LABELS: [&str; 3] = [CRON_LABEL, TIME_ZONE_LABEL, TIMEOUT_LABEL];

impl Spec {
    /// Whether this is the specification of a scheduled job.
    pub fn is_job_template(&self) -> bool {
        self.has_label(CRON_LABEL)
    }

    /// Moves a job's labels from `labels` to `deploy.labels`. The service would otherwise run at once, again and again.
    pub fn move_job_labels(&mut self) {
        for key in LABELS {
            let labels = self.pointer_mut("/TaskTemplate/ContainerSpec/Labels");
            let labels = labels.and_then(Value::as_object_mut);
            if let Some(value) = labels.and_then(|labels| labels.remove(key))
                && self.labels()[key].is_null()
            {
                self.set_label(key, value);
            }
        }
    }
}
