//! The cluster harness, on which the tests in `tests/tests` run.
//!
//! * [`Cluster`] starts real agents: on loopback addresses of their own (no root needed), or on the
//!   machines of a [`lab::Lab`], each a network namespace with a real Docker Engine.
//! * [`wait`] is the only place that sleeps. A wait names the fact that must become true, and its
//!   error says what was seen instead.
//! * [`disk::LossyDisk`] loses unsynced writes in a crash, and [`slow_disk::SlowDisk`] delays fsyncs.
//! * [`uml::Guest`] is a machine of a lab with its own kernel, which has IPVS and ESP.
//! * [`vm::Vm`] boots the image in an emulated machine; [`vagrant::Project`] has a cluster of them.
//! * [`amazon::Amazon`] is a fake cloud: metadata, instances, lifecycle hooks, secrets.
//! * [`vcsim::Vcsim`] simulates a vCenter.
//! * [`moto::Moto`] is a simulated AWS; [`amazon::Ec2`] replaces it where instances must be on loopback.
//! * [`users`] use a cluster without pause while its machines are replaced, and count what fails.
//! * [`faults`] draws random faults from a seed, which is printed; [`ledger`] records acknowledged writes.
//!
//! ```no_run
//! use std::time::Duration;
//! use harness::Cluster;
//!
//! fn a_follower_may_die() -> anyhow::Result<()> {
//!     let cluster = Cluster::of(3).workers(1).start()?;
//!     cluster.follower()?.kill()?;
//!     cluster.wait("writes go on", Duration::from_secs(5), || cluster.node("w1").kv_put("key", "value"))
//! }
//! ```
//!
//! Nothing that a test starts outlives it, not even when the test is killed. Tests can run at once.
//! A test declares its requirements with [`needs`], and its speed limits with [`speed`].

pub mod alert_receivers;
pub mod amazon;
pub mod binary;
pub mod boot;
pub mod cluster;
pub mod diagnosis;
pub mod disk;
pub mod dns;
pub mod faults;
pub mod floating_ip;
pub mod guestinfo;
pub mod http;
pub mod images;
pub mod lab;
pub mod ledger;
pub mod moto;
pub mod needs;
pub mod node;
pub mod pebble;
pub mod phases;
pub mod place;
pub mod plan;
pub mod power;
pub mod process;
pub mod scratch;
pub mod slow_disk;
pub mod smtp;
pub mod speed;
pub mod swarm;
pub mod systemd;
pub mod tls;
pub mod uml;
pub mod users;
pub mod vagrant;
pub mod vcsim;
pub mod vm;
pub mod wait;

pub use cluster::Cluster;
pub use node::Node;
pub use swarmer_launcher::Role;
