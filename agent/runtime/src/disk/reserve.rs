//! A file that holds disk space for the agent's own state.
//!
//! When the disk is full, a write of the Raft log or of a small state file takes its space from this file. The agent
//! then stays in the cluster, where it can report the full disk and delete what is no longer needed. The file shrinks
//! in small steps, because whatever has filled the disk would take all other free space at once.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};

const NAME: &str = "swarmer.reserve";
pub const SIZE: u64 = 32 << 20;
/// Each step frees this much more than the write needs.
const MARGIN: u64 = 256 << 10;

/// Creates the reserve in a data directory, or restores its size.
pub fn refill(directory: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = (options.write(true).create(true).mode(0o600)).open(directory.join(NAME))?;
    if file.metadata()?.len() < SIZE {
        fallocate(&file, FallocateFlags::empty(), 0, SIZE)?;
    }
    Ok(())
}

/// Frees space for `bytes` in the data directory that contains `path`. Returns `false` if no reserve is left.
fn release(path: &Path, bytes: usize) -> bool {
    let open = |directory: &Path| OpenOptions::new().write(true).open(directory.join(NAME));
    let shrink = |file: File| {
        let length = file.metadata().ok()?.len();
        let rest = length.saturating_sub(MARGIN.saturating_add(bytes as u64));
        file.set_len(rest).ok()?;
        // A journaling file system reuses the blocks only after a commit.
        let _ = file.sync_all();
        Some(length > 0)
    };
    let found = path.ancestors().find_map(|directory| open(directory).ok());
    found.and_then(shrink).unwrap_or(false)
}

/// Writes `bytes` at `offset`, and uses the reserve if the disk is full. `path` is that of `file`.
pub fn write_at(file: &File, path: &Path, bytes: &[u8], offset: u64) -> io::Result<()> {
    loop {
        match file.write_all_at(bytes, offset) {
            Err(error)
                if error.kind() == io::ErrorKind::StorageFull && release(path, bytes.len()) =>
            {
                // Preallocate the freed blocks for the next writes. If this fails and the write fails too, the loop
                // retries.
                #[cfg(target_os = "linux")]
                let _ = fallocate(
                    file,
                    FallocateFlags::KEEP_SIZE,
                    offset,
                    MARGIN / 2 + bytes.len() as u64,
                );
            }
            result => return result,
        }
    }
}

/// Like [`super::replace`], but uses the reserve if the disk is full.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), super::DiskError> {
    loop {
        match super::replace(path, bytes, mode) {
            Err(error) if error.is_full() && release(path, bytes.len()) => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_released_in_steps_and_refilled() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("raft/log/1");
        let size = || directory.path().join(NAME).metadata().unwrap().len();
        assert!(!release(&log, 1), "there is no reserve");
        refill(directory.path()).unwrap();
        assert!(release(&log, 1000));
        assert_eq!(size(), SIZE - MARGIN - 1000);
        assert!(release(&log, usize::MAX));
        assert!(!release(&log, 1), "it is used up");
        refill(directory.path()).unwrap();
        assert_eq!(size(), SIZE);
    }
}
