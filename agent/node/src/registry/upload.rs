//! One upload on this server's disk. All calls block.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::num::NonZeroU64;
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256, SHA512};
use bytes::Bytes;
use rustix::fs::{Advice, fadvise};
use swarmer_plan::registry::{Algorithm, Digest};

/// After so much, the kernel is asked to begin writing it to the disk. Otherwise the last request of a
/// large upload would wait for all of it.
const WINDOW: u64 = 8 * 1024 * 1024;
const BUFFER: usize = 1024 * 1024;

pub(super) struct Upload {
    file: File,
    length: u64,
    /// Of all that has come.
    hash: Context,
    /// What the kernel was asked to write.
    flushed: u64,
}

impl Upload {
    /// The upload, cut back to `from` bytes: what came after them was never acknowledged.
    pub(super) fn open(path: &Path, from: u64) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).truncate(false);
        let mut file = options.create(from == 0).open(path)?;
        let found = file.metadata()?.len();
        if found < from {
            let why = format!(
                "cannot resume the upload at byte {from}: this server has only {found} bytes"
            );
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        file.set_len(from)?;
        let hash = hash(&mut file, Algorithm::Sha256, |_| Ok(()))?;
        Ok(Self {
            file,
            length: from,
            hash,
            flushed: from,
        })
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn write(&mut self, pieces: &[Bytes]) -> io::Result<()> {
        for piece in pieces {
            self.file.write_all(piece)?;
            self.hash.update(piece);
            self.length += piece.len() as u64;
        }
        if self.length - self.flushed >= WINDOW {
            // For new pages this advice begins their way to the disk, and does not wait.
            let length = NonZeroU64::new(self.length - self.flushed);
            let _ = fadvise(&self.file, self.flushed, length, Advice::DontNeed);
            self.flushed = self.length;
        }
        Ok(())
    }

    /// Returns when all is on the disk and has this digest.
    pub(super) fn sync(&mut self, digest: &Digest) -> io::Result<()> {
        let found = match digest.algorithm() {
            Algorithm::Sha256 => self.hash.clone(),
            Algorithm::Sha512 => hash(&mut self.file, Algorithm::Sha512, |_| Ok(()))?,
        };
        let found = Digest::new(digest.algorithm(), found.finish().as_ref());
        if found != *digest {
            let why = format!("the digest of the uploaded content is {found}, not {digest}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        self.file.sync_all()
    }
}

/// Of the whole file, which is at its end afterwards. `after` is called with the size of each piece.
pub(super) fn hash(
    file: &mut File,
    algorithm: Algorithm,
    after: impl Fn(usize) -> io::Result<()>,
) -> io::Result<Context> {
    let mut hash = Context::new(match algorithm {
        Algorithm::Sha256 => &SHA256,
        Algorithm::Sha512 => &SHA512,
    });
    let length = file.seek(SeekFrom::End(0))?;
    if length == 0 {
        return Ok(hash);
    }
    file.rewind()?;
    let mut buffer = vec![0; length.min(BUFFER as u64) as usize];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hash),
            read => {
                hash.update(&buffer[..read]);
                after(read)?;
            }
        }
    }
}
