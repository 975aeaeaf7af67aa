//! Machines that boot systemd and install the Debian package.

pub(crate) mod hosts;
mod package;
mod package_backups;
