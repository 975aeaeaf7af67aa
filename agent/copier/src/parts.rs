//! Reads a local directory as parts for an upload.

use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::{Change, Sender};

/// A part is uploaded when it has reached this size. The node syncs its disk after each part.
pub(crate) const PART_BYTES: usize = 8 * 1024 * 1024;

/// Reads a directory with its owners, modes, times and links, and passes each part to `upload`. Returns the total
/// size of its files. Fails if a program writes to the directory meanwhile. This function blocks.
pub fn read_parts(
    directory: &Path,
    upload: &mut dyn FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<u64> {
    let mut sender = Sender::new();
    let mut part = Vec::new();
    let mut add = |changes: Vec<Change>| {
        let item = postcard::to_vec(&changes).map_err(io::Error::other)?;
        part = postcard::serialize_with_flavor(&Bytes::from(item), std::mem::take(&mut part))
            .map_err(io::Error::other)?;
        if part.len() >= PART_BYTES {
            upload(std::mem::take(&mut part))
        } else {
            Ok(())
        }
    };
    sender.pass(directory, true, &mut add)?;
    let last = sender.pass(directory, false, &mut add)?;
    if last.sent > 0 {
        return Err(io::Error::other("a program is writing to the directory"));
    }
    upload(part).map(|()| last.bytes)
}
