//! Measures how much disk space a directory takes, and how much a disk has left. All functions block.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use swarmer_plan::disk_limits::volume_reserve;
use swarmer_runtime::disk::space;

use super::replica_paths::MOUNT_POINT;
/// The bytes that volumes and restores may still use on the disk of `path`.
pub(crate) fn usable(path: &Path) -> io::Result<u64> {
    let disk = space(path)?;
    Ok(disk.free.saturating_sub(volume_reserve(disk.total)))
}

/// The bytes that the content of `directory` takes, like `du`: holes do not count, and hard links count once.
/// The directory may be in use, so whatever cannot be read is left out.
pub(super) fn used(directory: &Path) -> u64 {
    used_while(directory, || true)
}

/// Like [`used`], but stops counting when `may_continue` returns `false`.
pub(crate) fn used_while(directory: &Path, may_continue: impl Fn() -> bool) -> u64 {
    let mut pending = vec![directory.to_owned()];
    let mut linked = HashSet::new();
    let mut bytes = 0_u64;
    // A mounted replica is counted through its disk image, and may be frozen.
    let device = fs::metadata(directory).map_or(0, |metadata| metadata.dev());
    while let Some(directory) = pending.pop().filter(|_| may_continue()) {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            if metadata.is_dir() && (metadata.dev() == device || entry.file_name() != MOUNT_POINT) {
                pending.push(entry.path());
            }
            if metadata.is_dir() || metadata.nlink() == 1 || linked.insert(metadata.ino()) {
                // Blocks that are preallocated beyond the end of a file are not copied.
                let allocated = metadata.blocks().saturating_mul(512);
                bytes = bytes.saturating_add(allocated.min(metadata.len().next_multiple_of(4096)));
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_and_further_links_take_no_space() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("a")).unwrap();
        fs::write(path("a/rows"), vec![1; 1_000_000]).unwrap();
        fs::hard_link(path("a/rows"), path("again")).unwrap();
        std::os::unix::fs::symlink("a", path("link")).unwrap();
        fs::File::create(path("sparse"))
            .unwrap()
            .set_len(1 << 30)
            .unwrap();
        assert!((1_000_000..1_100_000).contains(&used(root.path())));
        assert_eq!(used(&path("missing")), 0);
    }
}
