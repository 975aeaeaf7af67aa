//! What a deploy would change in a stack, and what it observes.

pub mod admission;
pub mod agent_ports;
pub mod deferred;
pub mod host_ports;
pub mod masking;
pub mod missing_images;
pub mod objects;
pub mod observation;
pub mod retired_jobs;
pub mod rollback;
pub mod stack_changes;
