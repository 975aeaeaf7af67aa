//! Errors of the log.

use std::io;
use std::path::{Path, PathBuf};

use swarmer_runtime::disk::DiskError;

const REJOIN: &str = "If the other servers have a leader, remove this node, move the contents of its data directory elsewhere, and let it join again. Otherwise keep the directory, which may have the only backups and keys, and run `swarmer restore` on a new host";

/// Why the log can't be opened or read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("cannot {act} {}", path.display())]
    Io {
        act: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Directory(#[from] DiskError),
    #[error(
        "{} is not a segment of the Raft log: {what}; move the file elsewhere, or restore the data directory",
        path.display()
    )]
    NotASegment { path: PathBuf, what: &'static str },
    #[error(
        "{} has format {found} at byte {offset}, but this release of Swarmer supports only formats up to {known}: start a newer release on this data directory",
        path.display()
    )]
    Newer {
        path: PathBuf,
        offset: u64,
        /// The segment's version, or the record's version and kind.
        found: String,
        known: String,
    },
    #[error(
        "{} is corrupt at byte {offset}: {what}; this node has lost acknowledged writes. {REJOIN}",
        path.display()
    )]
    Corrupt {
        path: PathBuf,
        offset: u64,
        what: String,
    },
    #[error(
        "the Raft log in {} has a gap: {what}; restore the missing file if you have it. {REJOIN}",
        dir.display()
    )]
    Gap { dir: PathBuf, what: String },
    #[error("cannot read a Raft log entry: its segment {segment} was already purged")]
    Closed { segment: u32 },
}

impl LogError {
    /// Returns a function for `map_err` that adds the failed operation and the file to an IO error.
    pub(super) fn io(act: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            act,
            path: path.to_owned(),
            source,
        }
    }
}

/// Ends the process after a failed write or fsync of the log.
///
/// After a failed fsync it is unknown which pages reached the disk, and a second fsync may succeed
/// without writing them. So the process must restart from what the disk holds. A full disk is no
/// different once the reserve is used up: a server that cannot store its vote or its log must not take part in raft.
pub(super) fn die(error: &LogError) -> ! {
    let cause = std::error::Error::source(error).map_or_else(String::new, |c| format!(": {c}"));
    tracing::error!(
        "{error}{cause}; this server stops because it cannot store its Raft log (all acknowledged writes are on disk)"
    );
    std::process::abort()
}
