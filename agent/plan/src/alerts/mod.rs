//! Alerts: which findings and failures are sent to which targets, and when.
//!
//! [`Observation`] collects what is wrong now. [`Alerts::observe`] compares it with the stored incidents, and puts
//! messages into the outbox. Both are one record, so that a message is stored together with its reason (A1).

pub mod formats;
pub mod outages;
pub mod targets;
pub mod timeline;

mod deliveries;
pub mod host_events;
mod incidents;
mod maintenance;
mod message;
mod observation;
mod outbox;
mod problems;
mod quorum;
mod records;
mod task_failures;
mod topics;

#[cfg(test)]
mod service_tests;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timeline_tests;

pub use deliveries::{DeliveryStatus, HEARTBEAT_NAME};
pub use message::{Kind, Message};
pub use observation::Observation;
pub use quorum::{QUORUM_WAIT, QuorumLoss};
pub use records::{ALERTS, Alerts, delivery_status};
pub use task_failures::{TaskFailure, add_task_failures, needs_task_failures};
