//! Machines with a real systemd. Each is this host's own system under a writable layer, and boots in namespaces
//! within seconds. They need root.
//!
//! * [`BootedMachine::new`] gives one machine that has the agent's package, as a machine from the image has.
//! * A [`Site`] gives several blank machines with an SSH server, as a hosting provider does, and an operator's
//!   machine from which to set them up.

mod machine;
mod site;

pub use machine::BootedMachine;
pub use site::{OPERATOR_ADDRESS, OUTSIDE_ADDRESS, OUTSIDE_NAME, RESOLVER, SHOP_NAME, Site, Trait};

use crate::needs::Need;

pub const NEEDS: &[Need] = &[
    Need::Root,
    Need::Program("unshare"),
    Need::Program("nsenter"),
    Need::Program("dpkg"),
    Need::File("/usr/lib/systemd/systemd"),
    Need::Program("dbus-daemon"),
    Need::Program("dockerd"),
    Need::Program("nft"),
    Need::Program("strip"),
];

/// What a [`Site`] needs in addition to [`NEEDS`].
pub const SITE_NEEDS: &[Need] = &[
    Need::Program("sshd"),
    Need::Program("ssh"),
    Need::Program("dnsmasq"),
    Need::Target(site::PACKAGES),
    Need::Target("compose"),
];
