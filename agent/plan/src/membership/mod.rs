//! How nodes come into a cluster, change and go.

pub mod bootstrap;
pub mod expected_servers;
pub mod new_address;
pub mod removal;
pub mod returning;
pub mod rollback;
