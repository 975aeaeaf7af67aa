//! Why a service's container has exited, and whether that finishes a one-off command.

mod causes;
mod finisher;
mod memory;
pub(crate) use causes::{report_causes, was_stopped};
pub(crate) use finisher::Finisher;
