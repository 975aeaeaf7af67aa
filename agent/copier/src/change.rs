//! The messages from the sender to the mirror. They are encoded with postcard, so a change of their layout
//! needs a new [`VERSION`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::attributes::Attributes;

pub(super) const VERSION: u32 = 1;

/// The device and inode numbers on the sender. They identify a file across renames and hard links.
pub(super) type FileId = (u64, u64);
/// A path that begins with `.`, the root directory. It need not be UTF-8.
pub(super) type RawPath = Vec<u8>;

/// The type of a directory entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    Folder,
    File(FileId),
    Symlink(Vec<u8>),
    Pipe,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Change {
    /// The first message of each pass.
    Version(u32),
    /// A block of a file's content, with its offset.
    Block(FileId, u64, Bytes),
    /// A file's length and attributes. This message follows the file's blocks.
    File(FileId, u64, Attributes),
    Forget(FileId),
    /// Removes a path. A directory's content is removed before the directory.
    Remove(RawPath),
    Add(RawPath, FileKind),
    /// The attributes of an entry that is not a regular file.
    Attributes(RawPath, Attributes),
}
