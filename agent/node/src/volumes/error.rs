//! The errors of operations on volumes.

use std::io;

use swarmer_cluster::store::StoreError;
use swarmer_core::state::RecordError;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::pki::PkiError;
use swarmer_runtime::rpc::RpcError;

use crate::docker::{EngineError, Outdated};

pub(crate) type Result<T = ()> = std::result::Result<T, VolumeError>;

#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error("cannot parse JSON data of a volume operation")]
    Json(#[from] serde_json::Error),
    #[error("there is no pinned volume {0:?}: `swarmer volume ls` lists all pinned volumes")]
    Unknown(String),
    #[error("this operation was cancelled because another one has started on the volume")]
    Replaced,
    #[error(
        "the repository belongs to {0}, so this cluster does not write to it: choose another address"
    )]
    TakenOver(String),
    /// The text is a sentence without a full stop.
    #[error("{0}")]
    Refused(String),
}

/// restic's errors arrive from other nodes as text, so only its wording identifies them.
impl VolumeError {
    /// Whether no key of the repository matches the password.
    pub(crate) fn is_wrong_key(&self) -> bool {
        matches!(self, Self::Refused(why) if why.contains("wrong password"))
    }

    /// Whether another restic process has locked the repository.
    pub(crate) fn is_repository_locked(&self) -> bool {
        self.to_string().contains("already locked")
    }
}

impl Outdated for VolumeError {
    fn is_outdated(&self) -> bool {
        matches!(self, Self::Engine(error) if error.is_outdated())
    }
}

pub(crate) fn refused(why: impl ToString) -> VolumeError {
    VolumeError::Refused(why.to_string())
}
