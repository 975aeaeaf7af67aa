//! Errors of the data directory.

use std::io;
use std::path::PathBuf;

/// An error never quotes a file's content, which may be secret.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("cannot {act} {}", path.display())]
    Io {
        act: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "the data directory {} is in use by another swarmer process{}: stop that process, or set a different data_dir",
        path.display(), holder.map_or_default(|pid| format!(" (pid {pid})"))
    )]
    InUse {
        path: PathBuf,
        /// The process that holds the lock.
        holder: Option<u32>,
    },
    #[error(
        "{} was written by a newer swarmer (version {found}), but this program only reads formats up to version {known}: install the newer swarmer, or restart this node with an empty data_dir",
        path.display()
    )]
    Newer {
        path: PathBuf,
        found: u32,
        /// The newest version that this program reads.
        known: u32,
    },
    #[error(
        "{} is damaged ({what}): it cannot be repaired; empty the data_dir so that this node joins the cluster as a new node",
        path.display()
    )]
    Damaged {
        path: PathBuf,
        /// Describes the damage without quoting the file's content.
        what: String,
    },
    /// A bug: the value cannot be written as JSON.
    #[error("cannot encode {}", path.display())]
    Encode {
        path: PathBuf,
        source: serde_json::Error,
    },
}

/// For callers that name the file in their own error.
impl From<DiskError> for io::Error {
    fn from(error: DiskError) -> Self {
        match error {
            DiskError::Io { source, .. } => source,
            other => Self::other(other),
        }
    }
}

impl DiskError {
    pub(super) fn io(
        act: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { act, path, source }
    }

    /// Whether the operation failed because this user or this file system does not permit it.
    pub(super) fn is_not_permitted(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(
            source.kind(),
            io::ErrorKind::PermissionDenied
                | io::ErrorKind::InvalidInput
                | io::ErrorKind::ReadOnlyFilesystem
        ))
    }

    /// Whether the disk is full. The old content is still there.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ))
    }
}
