//! Why a cluster was not restored.

use std::io;
use std::path::{Path, PathBuf};

use swarmer_cluster::raft::snapshot::SnapshotError;
use swarmer_core::state::RecordError;
use swarmer_plan::restore::StateError;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::pki::PkiError;

use crate::boot::AgentError;
use crate::docker::EngineError;
use crate::swarm::copies::CopyError;
use crate::volumes::VolumeError;

pub(super) type Result<T = ()> = std::result::Result<T, RestoreError>;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot isolate this host from the original cluster")]
    Isolation(#[from] crate::firewall::isolation::IsolationError),
    #[error("cannot close the Swarm's port while its CA is replaced")]
    Firewall(#[from] crate::firewall::NftError),
    #[error(transparent)]
    Repository(#[from] VolumeError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    SwarmSnapshot(#[from] CopyError),
    #[error(transparent)]
    Node(Box<AgentError>),
    #[error("cannot {act} {}", path.display())]
    File {
        act: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A sentence without its full stop.
    #[error("{0}")]
    Refused(String),
}

pub(super) fn refused(why: impl ToString) -> RestoreError {
    RestoreError::Refused(why.to_string())
}

/// Converts the error of an operation on a file.
pub(super) fn cannot(act: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::File { act, path, source }
}
