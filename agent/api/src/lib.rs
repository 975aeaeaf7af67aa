//! What agents exchange with the command line and with joining nodes: responses, the join and login protocol, and
//! the snapshot archive.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod archive;
pub mod credentials;
pub mod digest;
pub mod join_client;
pub mod join_messages;
pub mod reach;
pub mod responses;
pub mod swarm;
