//! The writing side of the copier. Each file is stored in `files` under its ID, and its paths in `data` are hard
//! links to that file.
//! A mirror is complete only while its `token` file exists.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{self as raw, AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use super::attributes::Attributes;
use super::change::{Change, FileId, FileKind, VERSION};
use super::tree::{naming, open_in, parent_in, remove_all};
use swarmer_plan::disk_limits;
use swarmer_runtime::disk;

pub const DATA: &str = "data";
const FILES: &str = "files";
const TOKEN: &str = "token";

pub struct Mirror {
    directory: PathBuf,
    data: File,
    files: File,
    /// The token with which the mirror was last sealed, for as long as it has the same content.
    unchanged: Option<u64>,
}

fn name_of((device, inode): FileId) -> String {
    format!("{device:x}-{inode:x}")
}

impl Mirror {
    /// Returns the token with which the mirror in this directory was sealed.
    pub fn token(directory: &Path) -> Option<u64> {
        fs::read_to_string(directory.join(TOKEN)).ok()?.parse().ok()
    }

    /// Opens the mirror. Its content is deleted unless `keep` says that the sender knows that content.
    pub fn open(directory: &Path, keep: bool) -> io::Result<Self> {
        if !keep {
            Self::remove(directory)?;
            fs::create_dir_all(directory.join(DATA))?;
            fs::create_dir_all(directory.join(FILES))?;
        }
        let unchanged = Self::token(directory);
        disk::remove(&directory.join(TOKEN)).map_err(io::Error::other)?;
        Ok(Self {
            unchanged,
            directory: directory.to_owned(),
            data: File::open(directory.join(DATA))?,
            files: File::open(directory.join(FILES))?,
        })
    }

    pub fn remove(directory: &Path) -> io::Result<()> {
        disk::remove(&directory.join(TOKEN)).map_err(io::Error::other)?;
        remove_all(directory)
    }

    /// Returns the token of the last seal, unless a change has altered the content or an attribute since.
    pub fn token_if_unchanged(&self) -> Option<u64> {
        self.unchanged
    }

    pub fn apply(&mut self, changes: Vec<Change>) -> io::Result<()> {
        self.check_free_space()?;
        for change in changes {
            if self.unchanged.is_none() || !self.has(&change).unwrap_or(false) {
                self.unchanged = None;
                self.apply_one(change)?;
            }
        }
        Ok(())
    }

    /// Whether applying the change would alter nothing. The sender repeats attributes when it cannot trust a ctime.
    fn has(&self, change: &Change) -> io::Result<bool> {
        Ok(match change {
            Change::Version(version) => *version == VERSION,
            Change::File(id, length, attributes) => {
                let file = open_in(&self.files, name_of(*id).as_bytes(), OFlags::RDONLY)?;
                let metadata = file.metadata()?;
                metadata.len() == *length && Attributes::of(&file, &metadata)? == *attributes
            }
            Change::Attributes(path, attributes) => {
                let metadata = open_in(&self.data, path, OFlags::PATH)?.metadata()?;
                let present = if metadata.is_dir() {
                    Attributes::of(&open_in(&self.data, path, OFlags::RDONLY)?, &metadata)?
                } else {
                    Attributes::basic(&metadata)
                };
                present == *attributes
            }
            Change::Block(..) | Change::Forget(_) | Change::Remove(_) | Change::Add(..) => false,
        })
    }

    fn apply_one(&self, change: Change) -> io::Result<()> {
        match change {
            Change::Version(VERSION) => Ok(()),
            Change::Version(_) => Err(io::Error::other(
                "the sending node runs a newer version: upgrade this node",
            )),
            Change::Block(id, offset, bytes) => self.file(id)?.write_all_at(&bytes, offset),
            Change::File(id, length, attributes) => {
                let file = self.file(id)?;
                file.set_len(length)?;
                attributes.apply(&file)
            }
            Change::Forget(id) => Ok(raw::unlinkat(&self.files, name_of(id), AtFlags::empty())?),
            Change::Remove(path) => self.unlink(&path).map_err(|error| naming(&path, &error)),
            Change::Add(path, entry) => {
                (self.add(&path, entry)).map_err(|error| naming(&path, &error))
            }
            Change::Attributes(path, all) => {
                (self.set(&path, &all)).map_err(|error| naming(&path, &error))
            }
        }
    }

    pub fn sync(&self) -> io::Result<()> {
        Ok(raw::syncfs(&self.data)?)
    }

    /// Marks the mirror as complete, so that the next transfer only needs to send changes.
    pub fn seal(self, token: u64) -> io::Result<()> {
        self.sync()?;
        fs::write(self.directory.join(TOKEN), token.to_string())
    }

    /// Syncs the mirror to disk, and returns the directory that equals the sender's.
    pub fn into_data(self) -> io::Result<PathBuf> {
        remove_all(&self.directory.join(FILES))?;
        self.sync()?;
        Ok(self.directory.join(DATA))
    }

    fn check_free_space(&self) -> io::Result<()> {
        let disk::Space { total, free, .. } = disk::space(&self.directory)?;
        if free >= disk_limits::volume_reserve(total) {
            return Ok(());
        }
        let why = format!(
            "the disk is full: the remaining {} MiB must stay free for the system",
            free >> 20
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }

    fn file(&self, id: FileId) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::CLOEXEC;
        Ok(raw::openat(&self.files, name_of(id), flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    fn unlink(&self, path: &[u8]) -> io::Result<()> {
        let (directory, name) = parent_in(&self.data, path)?;
        Ok(match raw::unlinkat(&directory, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => raw::unlinkat(&directory, name, AtFlags::REMOVEDIR),
            other => other,
        }?)
    }

    fn add(&self, path: &[u8], entry: FileKind) -> io::Result<()> {
        let (directory, name) = parent_in(&self.data, path)?;
        Ok(match entry {
            FileKind::Folder => raw::mkdirat(directory, name, Mode::RWXU),
            FileKind::File(id) => {
                raw::linkat(&self.files, name_of(id), directory, name, AtFlags::empty())
            }
            FileKind::Symlink(target) => raw::symlinkat(target, directory, name),
            FileKind::Pipe => raw::mknodat(directory, name, FileType::Fifo, Mode::RWXU, 0),
        }?)
    }

    fn set(&self, path: &[u8], attributes: &Attributes) -> io::Result<()> {
        if open_in(&self.data, path, OFlags::PATH)?
            .metadata()?
            .is_symlink()
        {
            let (directory, name) = parent_in(&self.data, path)?;
            return attributes.apply_to_symlink(&directory, name);
        }
        attributes.apply(&open_in(&self.data, path, OFlags::RDONLY)?)
    }
}
