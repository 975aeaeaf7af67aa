//! Commands for service discovery and the key-value store.

pub(crate) mod catalog;
mod child;
pub(crate) mod dns;
mod dns_explain;
mod dns_snippet;
pub(crate) mod event;
pub(crate) mod kv;
mod kv_consul;
mod kv_export;
pub(crate) mod lock;
mod service_files;
pub(crate) mod services;
pub(crate) mod watch;
