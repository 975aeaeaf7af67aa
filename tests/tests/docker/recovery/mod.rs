//! A cluster comes back after it has lost its quorum, or all its machines.

pub(crate) mod all_lost;
pub(crate) mod epochs;
mod lost_quorum;
mod survivor;
