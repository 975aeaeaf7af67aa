//! Why a service's container has exited.

mod causes;
mod memory;
pub(crate) use causes::{report_causes, report_of};
