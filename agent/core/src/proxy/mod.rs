//! The types that the agent and the reverse proxy process share: sites, host names and the messages between the two.

pub mod names;
pub mod protocol;
pub mod requests;
pub mod routes;
pub mod site;
pub mod traffic;
