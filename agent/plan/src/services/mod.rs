//! What runs on the nodes, how it is found, and whether it is well.

pub mod checks;
pub mod failures;
pub mod prepared_queries;
pub mod registrator;
pub mod sync;
