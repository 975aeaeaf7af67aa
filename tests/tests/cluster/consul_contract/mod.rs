//! The contract with Consul's clients, tested through a worker's API and DNS.

mod answers;
pub(crate) mod api;
mod blocking;
mod catalog;
mod checks;
pub(crate) mod clients;
mod dns;
mod forms;
mod kv;
mod locks;
