//! What the Docker Engine is to change.

pub mod json;
pub mod placement;
pub mod rollback;
pub mod stack_changes;
