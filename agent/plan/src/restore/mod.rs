//! Decisions of `swarmer restore`, which makes a fresh machine the first server of a cluster that has lost all of
//! its machines: the state that the cluster continues with, the services that must stay stopped, and the server's
//! configuration.

mod backups;
mod configuration;
pub mod new_keys;
pub mod rehearsal;
mod services;
mod site;
mod state;
mod volume_backups;

#[cfg(test)]
mod tests;

pub use backups::{choose_backup, recorded_groups};
pub use configuration::NewConfiguration;
pub use services::{StoppedService, could_start, is_at_rest, prepare_service, restore_warning};
pub use site::{SiteChoice, choose_site, usable_site};
pub use state::{NewCluster, StateError};
pub use volume_backups::{Listing, choose_for_group};
