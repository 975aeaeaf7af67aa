//! What the sender tells the mirror. It is postcard: another layout needs another [`VERSION`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::attributes::Attributes;

pub(super) const VERSION: u32 = 1;

/// Device and inode on the sender. By it a file is followed when it is renamed, or has several names.
pub(super) type FileId = (u64, u64);
/// Begins with `.`, the folder itself. Names need not be UTF-8.
pub(super) type RawPath = Vec<u8>;

/// What has a name in a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FileKind {
    Folder,
    File(FileId),
    Symlink(Vec<u8>),
    Pipe,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The first of each pass.
    Version(u32),
    /// Bytes at an offset.
    Block(FileId, u64, Bytes),
    /// Its length; after its blocks.
    File(FileId, u64, Attributes),
    Forget(FileId),
    /// A folder is empty by then.
    Remove(RawPath),
    Add(RawPath, FileKind),
    /// Of what is no file.
    Attributes(RawPath, Attributes),
}
