//! Sends alerts. One server turns the cluster's findings into messages and delivers them; every server reports a
//! lost quorum. `swarmer_plan::alerts` decides what is sent. The same incidents also become events.

pub(crate) mod send;
mod smtp;
mod target_url;
pub(crate) mod targets;
pub(crate) mod test_message;

mod context;
mod delivery;
mod monitor;
mod quorum;
mod timeline;

pub(crate) use context::Context;
pub(crate) use monitor::Monitor;
pub(crate) use quorum::QuorumWatch;
pub(crate) use timeline::Recorder;
