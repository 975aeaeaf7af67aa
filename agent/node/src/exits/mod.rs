//! Why a service's container has exited.

mod causes;
mod memory;
pub(crate) use causes::{cause_of, report_causes, was_stopped};
