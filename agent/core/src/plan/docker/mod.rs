//! What the Docker Engine is to change.

pub mod agent_ports;
pub mod json;
pub mod masking;
pub mod placement;
pub mod rollback;
pub mod stack_changes;
