//! The labels that make a service a scheduled job. `plan::jobs` interprets their values.

use serde_json::Value;

use crate::spec::views::SpecView;

pub const CRON_LABEL: &str = "swarmer.cron";
pub const TIME_ZONE_LABEL: &str = "swarmer.cron.timezone";
pub const TIMEOUT_LABEL: &str = "swarmer.cron.timeout";
pub const LABELS: [&str; 3] = [CRON_LABEL, TIME_ZONE_LABEL, TIMEOUT_LABEL];

/// Whether this is the specification of a scheduled job.
pub fn is_template(spec: &Value) -> bool {
    SpecView(spec).has_label(CRON_LABEL)
}

/// Moves a job's labels from `labels` to `deploy.labels`. The service would otherwise run at once, again and again.
pub fn move_labels(spec: &mut Value) {
    for key in LABELS {
        let labels = spec.pointer_mut("/TaskTemplate/ContainerSpec/Labels");
        let labels = labels.and_then(Value::as_object_mut);
        if let Some(value) = labels.and_then(|labels| labels.remove(key))
            && SpecView(spec).labels()[key].is_null()
        {
            SpecView::set_label(spec, key, value);
        }
    }
}
