//! Clusters on loopback addresses. These tests need no root and no program other than `swarmer`.

mod bootstrap;
mod dns_forms;
