//! What follows when a service's container exits: a one-off command has finished, or the service has failed.

mod causes;
mod failures;
mod finisher;

pub(crate) use causes::{report_causes, was_stopped};
pub(crate) use failures::FailureReporter;
pub(crate) use finisher::Finisher;
