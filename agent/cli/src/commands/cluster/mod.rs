//! Commands that inspect and operate the cluster.

pub(crate) mod alert;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod ca;
pub(crate) mod cloud_init;
mod cluster_token;
pub(crate) mod leave;
pub(crate) mod limits;
pub(crate) mod login;
pub(crate) mod members;
pub(crate) mod recover;
pub(crate) mod recovery_losses;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod support;
pub(crate) mod swarm;
pub(crate) mod token;
pub(crate) mod use_cluster;
pub(crate) mod why;
