//! Hidden commands that the package's systemd units run.

pub(crate) mod engine_unit;
pub(crate) mod package_unit;
