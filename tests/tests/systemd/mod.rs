//! Machines that boot systemd and install the Debian package.

mod hosts;
mod package;
mod package_backups;
