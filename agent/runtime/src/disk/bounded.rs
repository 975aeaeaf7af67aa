//! Reads a user's file within a limit. It may be a pipe or a device that never ends.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

pub const KIB: u64 = 1024;
pub const MIB: u64 = 1024 * KIB;
/// The limit for files that have none of their own, such as certificates and tokens.
pub const DEFAULT_LIMIT: u64 = 4 * MIB;

pub fn read(path: impl AsRef<Path>, limit: u64) -> io::Result<Vec<u8>> {
    read_rest(&File::open(path)?, Vec::new(), limit)
}

/// Appends the rest of a file to the `bytes` that were read from it.
pub fn read_rest(file: &File, mut bytes: Vec<u8>, limit: u64) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    if metadata.is_file() {
        if metadata.len() > limit {
            return Err(too_large(limit));
        }
        bytes.try_reserve_exact(usize::try_from(metadata.len()).unwrap_or_default())?;
    }
    let room = limit.saturating_sub(bytes.len() as u64);
    let count = file.take(room).read_to_end(&mut bytes)?;
    // One more byte in `bytes` could double its capacity.
    if count as u64 == room && io::copy(&mut file.take(1), &mut io::sink())? > 0 {
        return Err(too_large(limit));
    }
    Ok(bytes)
}

pub fn too_large(limit: u64) -> io::Error {
    let size = match limit {
        0..MIB => format!("{} KiB", limit / KIB),
        _ if limit < 1024 * MIB => format!("{} MiB", limit / MIB),
        _ => format!("{} GiB", limit / MIB / 1024),
    };
    let message = format!("it is larger than {size}, which is the limit");
    io::Error::new(ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_devices_are_read_up_to_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(KIB).unwrap();
        assert_eq!(read(&file, KIB).unwrap(), [0; 1024]);
        file.as_file().set_len(KIB + 1).unwrap();
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read(path, KIB).unwrap_err().to_string();
            assert_eq!(error, "it is larger than 1 KiB, which is the limit");
        }
    }
}
