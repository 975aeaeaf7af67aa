//! The state as clients see it: replies, reads, indexes, and which watchers wake.

mod catalog;
mod catalog_properties;
mod decode;
mod events;
mod follow;
mod kv;
mod kv_properties;
mod leases;
mod limits;
mod members;
mod random_ops;
mod reference_kv;
mod requests;
mod restore;
mod sessions;
mod time;
mod trust;
mod user_events;
mod write_access;
