//! Reads a file block by block, without reading the holes of a sparse file.

use std::fs::{File, Metadata};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::MetadataExt as _;

use rustix::fs::{SeekFrom, fstatfs, seek};
use rustix::io::Errno;

pub(super) const BLOCK: usize = 64 * 1024;
pub(super) static ZEROS: [u8; BLOCK] = [0; BLOCK];
/// The magic numbers of ext4, XFS and Btrfs. Other file systems, such as ZFS, have reported recently written data
/// as holes, so their files are read completely.
pub(super) const RELIABLE_HOLES: [i128; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];

pub(super) struct Blocks<'f> {
    file: &'f File,
    length: u64,
    skips_holes: bool,
    /// The offset at which the most recently found hole ends.
    hole_end: u64,
    buffer: Vec<u8>,
}

impl<'f> Blocks<'f> {
    pub(super) fn new(file: &'f File, metadata: &Metadata) -> io::Result<Self> {
        let is_sparse = metadata.blocks().saturating_mul(512) < metadata.len();
        Ok(Self {
            file,
            length: metadata.len(),
            skips_holes: is_sparse && RELIABLE_HOLES.contains(&fstatfs(file)?.f_type.into()),
            hole_end: 0,
            buffer: Vec::with_capacity(BLOCK),
        })
    }

    /// Returns the block at `offset`, or `None` if the whole block is in a hole. Blocks must be read in order.
    pub(super) fn read(&mut self, offset: u64) -> io::Result<Option<&[u8]>> {
        if self.skips_holes {
            if self.hole_end <= offset {
                self.hole_end = match seek(self.file, SeekFrom::Data(offset)) {
                    Err(Errno::NXIO) => self.length,
                    found => found?,
                };
            }
            if offset + BLOCK as u64 <= self.hole_end {
                return Ok(None);
            }
            self.file.seek(io::SeekFrom::Start(offset))?;
        }
        self.buffer.clear();
        self.file.take(BLOCK as u64).read_to_end(&mut self.buffer)?;
        Ok(Some(&self.buffer))
    }
}
