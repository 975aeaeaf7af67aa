//! The errors of a server that has no cluster yet.

use crate::membership::new_cluster::NewClusterError;
use swarmer_core::model::ClusterId;
use swarmer_runtime::disk::DiskError;

/// The errors that end a bootstrap. The server retries after any other error.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    NewCluster(#[from] NewClusterError),
    #[error(
        "the other servers finished bootstrapping cluster {0} after this server had abandoned that bootstrap; starting again as a new node"
    )]
    LeftBehind(ClusterId),
    #[error("the agent stopped before the node joined a cluster")]
    Stopped,
}
