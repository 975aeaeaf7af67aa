//! The contract with Consul's clients: one test for each row of its checklist, through a worker's
//! API and DNS. `row_04` is row 4.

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
