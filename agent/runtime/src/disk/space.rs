//! The size and free space of a file system.

use std::io;
use std::path::Path;

/// `TOTAL:FREE` in bytes. A debug build assumes these figures for every disk.
const TEST_VARIABLE: &str = "SWARMER_TEST_DISK_SPACE";

/// Sizes in bytes. The blocks that are reserved for root count as neither free nor used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    pub free: u64,
    pub used: u64,
}

/// Measures the file system that contains `path`.
pub fn space(path: impl AsRef<Path>) -> io::Result<Space> {
    let disk = rustix::fs::statvfs(path.as_ref())?;
    if cfg!(debug_assertions)
        && let Ok(figures) = std::env::var(TEST_VARIABLE)
    {
        return parse(&figures).ok_or_else(|| {
            io::Error::other(format!(
                "{TEST_VARIABLE} must be TOTAL:FREE in bytes, but is {figures:?}"
            ))
        });
    }
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok(Space {
        total: bytes(disk.f_blocks),
        free: bytes(disk.f_bavail),
        used: bytes(disk.f_blocks.saturating_sub(disk.f_bfree)),
    })
}

fn parse(figures: &str) -> Option<Space> {
    let (total, free) = figures.split_once(':')?;
    let total: u64 = total.parse().ok()?;
    let free: u64 = free.parse().ok()?;
    let used = total.checked_sub(free)?;
    Some(Space { total, free, used })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_existing_path_is_measured() {
        let directory = tempfile::tempdir().unwrap();
        let disk = space(directory.path()).unwrap();
        assert!(disk.total > 0 && disk.free <= disk.total, "{disk:?}");
        let error = space(directory.path().join("missing")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn test_figures_are_the_total_and_the_free_bytes() {
        let total = 100;
        let free = 80;
        let used = 20;
        assert_eq!(parse("100:80"), Some(Space { total, free, used }));
        for invalid in ["", "100", "80:100", "100:", "1G:1", "3:2:1"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
