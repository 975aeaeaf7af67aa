//! Commands that concern this machine and its agent.

pub(crate) mod config;
pub(crate) mod log_level;
pub(crate) mod trust;
mod trust_plan;
pub(crate) mod version;
