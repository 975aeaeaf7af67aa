//! Decisions of `swarmer init`, `members add`, `join` and `uninstall`: what is wrong with the hosts,
//! and what must change on each of them.

pub(crate) mod addresses;
pub(crate) mod candidate;
pub mod changes;
pub mod cloud_init;
pub(crate) mod departure;
pub mod etc_hosts;
pub mod facts;
pub mod host_dns;
pub(crate) mod host_problems;
pub(crate) mod iptables;
pub(crate) mod layout;
#[cfg(test)]
mod layout_tests;
pub(crate) mod node_config;
pub mod protocol;
pub(crate) mod reachability;
pub mod resolved;
pub(crate) mod restoration;
#[cfg(test)]
mod test_one_host;
pub mod ufw;
