//! Hidden commands that the package's systemd units and Docker's runtime wrapper run.

pub(crate) mod engine_unit;
pub(crate) mod package_unit;
pub(crate) mod task_starting;
