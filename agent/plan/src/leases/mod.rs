//! The leader's decisions about nodes that it hears, or does not hear any more.

pub mod autopilot;
pub mod flapping;
pub mod sessions;
pub mod table;
pub mod unreachable_members;
