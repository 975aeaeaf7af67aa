//! Adds verified blobs to the image directory of a server whose agent is not running.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use swarmer_plan::registry::Digest;
use swarmer_runtime::task::clock;

use super::blobs::Blobs;

/// Moves the files into the image directory `root`. They are on disk when this returns. Blocks.
pub(crate) fn import_blobs(root: &Path, files: &[(Digest, PathBuf)]) -> io::Result<()> {
    let blobs = Blobs::open(root)?;
    for (digest, file) in files {
        let target = blobs.path(digest);
        match fs::rename(file, &target) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                fs::copy(file, &target)?;
            }
            moved => moved?,
        }
        // The modification time decides whether a blob is hidden, and when an unused one is deleted.
        File::open(&target)?.set_modified(clock::wall())?;
    }
    Ok(rustix::fs::syncfs(File::open(root)?)?)
}
