//! The types and protocols that agents share with the command line and with joining nodes.
//!
//! * [`responses`] and [`swarm`]: the response types of the HTTP API.
//! * [`join_messages`] and [`join_client`]: the join and login protocol.
//! * [`credentials`]: the files that record which cluster a node belongs to.
//! * [`archive`]: the snapshot archive.
//! * [`support`]: a host's part of a bug report.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod archive;
pub mod credentials;
pub mod digest;
pub mod join_client;
pub mod join_messages;
pub mod reach;
pub mod responses;
pub mod support;
pub mod swarm;
