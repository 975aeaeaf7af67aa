//! Commands that deploy and run applications.

mod ca_options;
pub(crate) mod certificate;
mod certificate_renew;
pub(crate) mod deploy;
mod deploy_pins;
pub mod docker;
pub(crate) mod down;
pub(crate) mod env;
pub(crate) mod job;
pub(crate) mod operations;
pub(crate) mod proxy;
pub(crate) mod ps;
pub(crate) mod registry;
pub(crate) mod stack;
pub(crate) mod stats;
pub(crate) mod up;
pub(crate) mod volume;
