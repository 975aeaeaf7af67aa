//! The result of the last delivery to each target, and the finding about a target that keeps failing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, FindingCode, UnixMillis};

/// The name under which the heartbeat's deliveries are recorded.
pub const HEARTBEAT_NAME: &str = "heartbeat";
/// A target whose deliveries have failed for this long is a finding.
const FAILS_AFTER: Duration = Duration::from_mins(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryStatus {
    /// The number of undelivered messages. It is counted when the status is read.
    pub waiting: usize,
    pub delivered: Option<UnixMillis>,
    pub failing_since: Option<UnixMillis>,
    pub error: Option<String>,
}

pub(super) fn subject_of_target(name: &str) -> String {
    format!("alert target {name}")
}

impl DeliveryStatus {
    /// The finding has no `since`, so that the report that contains it does not change every second.
    pub(super) fn finding(&self, name: &str, now: UnixMillis) -> Option<Finding> {
        self.failing_since
            .filter(|since| now.abs_diff(*since) >= FAILS_AFTER)?;
        let finding = match name {
            HEARTBEAT_NAME => Finding::fails(FindingCode::HeartbeatFailed, "the heartbeat", "does not reach its monitor")
                .cost("The monitor will report an outage of the cluster.")
                .next("Check the monitor, or set another address with `swarmer alert heartbeat URL`."),
            _ => Finding::fails(FindingCode::AlertTargetFailed, subject_of_target(name), "does not accept messages")
                .cost("Its alerts are kept, and sent when it works again.")
                .next(format!(
                    "Fix the cause and run `swarmer alert test {name}`, or remove the target with `swarmer alert rm {name}`."
                )),
        };
        let error = self.error.clone().unwrap_or_default();
        Some(finding.evidence(error).set_apart(true))
    }
}
