//! A lab: machines in network namespaces, with Docker Engines, on a switch whose links can be cut. Needs root.
//!
//! * The bridge and the firewall rules are in their own namespace, so two labs can use the same addresses
//!   at the same time.
//! * All processes of a lab die with its `Lab` or with the test process, and its namespaces with them.
//! * Agents have the capabilities and mounts that `swarmer.service` gives them on a real node.
//! * Each machine has its own network, host name, `/etc`, `/run` and `/var/lib`, so every program runs on its
//!   default paths.

mod docker;
mod engine;
mod machine;
mod network;
mod unit;

pub use docker::{Docker, IMAGE_ENGINE, NEWEST_ENGINE};
pub use engine::Engine;
pub(crate) use engine::busybox_tar;
pub use machine::{Holder, Machine};
pub(crate) use machine::{SUBNET, link_docker_plugins};
pub use network::Lab;
pub(crate) use network::remove_cgroups;

use crate::needs::Need;

pub const NEEDS: &[Need] = &[
    Need::Root,
    Need::Program("ip"),
    Need::Program("nft"),
    Need::Program("unshare"),
    Need::Program("nsenter"),
    Need::Program("ping"),
];

pub const ENGINE_NEEDS: &[Need] = &[
    Need::Root,
    Need::Program("ip"),
    Need::Program("nft"),
    Need::Program("iptables"),
    Need::Program("unshare"),
    Need::Program("nsenter"),
    Need::Program("dockerd"),
    Need::Program("docker"),
    Need::Program("busybox"),
];
