//! The cluster of virtual machines that `vagrant up` makes. `make test-image` builds the box and sets
//! `SWARMER_BOX`.
//!
//! * libvirt's bridges, firewall rules, machines and files are in the test's own namespaces and folder, without
//!   access to another network, and are removed with the test.
//! * The test has its own copy of `vagrant/`, and its own home folders for Vagrant and the user.

mod compose;
mod encryption;
mod libvirt;
mod project;
mod replication;
mod timeline;

pub use compose::check_up;
pub use encryption::check_encryption;
pub use libvirt::Libvirt;
pub use project::{Project, Ran};
pub use timeline::{Moments, Timeline};

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::needs::Need;

/// For tests that only read the Vagrantfile.
pub const NEEDS: &[Need] = &[Need::Program("vagrant")];

/// For tests with machines.
pub const MACHINE_NEEDS: &[Need] = &[
    Need::Root,
    Need::Program("vagrant"),
    Need::Program("libvirtd"),
    Need::Program("virtlogd"),
    Need::Program("virsh"),
    Need::Program("qemu-system-x86_64"),
    Need::Program("dnsmasq"),
    Need::Program("unshare"),
    Need::Program("nsenter"),
    Need::Program("ssh"),
    Need::Program("dig"),
    Need::Program("curl"),
    Need::Program("busybox"),
    Need::Program("docker"),
    Need::Target("compose/bin/docker-buildx"),
];

pub fn box_file() -> Result<PathBuf> {
    let path = std::env::var_os("SWARMER_BOX")
        .context("SWARMER_BOX names no file; run make test-image")?;
    std::fs::canonicalize(&path)
        .with_context(|| format!("SWARMER_BOX names {}", PathBuf::from(&path).display()))
}
