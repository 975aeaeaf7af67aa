//! A file's owner, mode, modification time and extended attributes. The latter include ACLs and capabilities.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};

use rustix::fs::{self, AtFlags, Gid, Mode, Timespec, Timestamps, Uid, XattrFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Linux's size limit for the list of extended attribute names, and for each value.
const LONGEST: usize = 64 * 1024;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Attributes {
    owner: (u32, u32),
    mode: u32,
    modified: (i64, i64),
    extended: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Attributes {
    /// Returns the attributes without the extended attributes.
    pub(super) fn basic(metadata: &Metadata) -> Self {
        Self {
            owner: (metadata.uid(), metadata.gid()),
            mode: metadata.mode(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            extended: Vec::new(),
        }
    }

    pub(super) fn of(file: &File, metadata: &Metadata) -> io::Result<Self> {
        let mut all = Self::basic(metadata);
        for name in extended_names(file)? {
            let mut value = vec![0; LONGEST];
            match fs::fgetxattr(file, &name[..], &mut value[..]) {
                Ok(length) => all.extended.push((name, value[..length].to_vec())),
                Err(Errno::NODATA) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(all)
    }

    pub(super) fn size(&self) -> usize {
        self.extended.iter().map(|(_, value)| value.len()).sum()
    }

    /// Sets the owner first, because changing the owner clears setuid bits and capabilities.
    pub(super) fn apply(&self, file: &File) -> io::Result<()> {
        fchown(file, Some(self.owner.0), Some(self.owner.1))?;
        for name in extended_names(file)? {
            fs::fremovexattr(file, &name[..])?;
        }
        for (name, value) in &self.extended {
            fs::fsetxattr(file, &name[..], value, XattrFlags::empty())?;
        }
        fs::fchmod(file, Mode::from_raw_mode(self.mode))?;
        Ok(fs::futimens(file, &self.times())?)
    }

    pub(super) fn apply_to_symlink(&self, directory: &File, name: &[u8]) -> io::Result<()> {
        // For chown, the ID -1 means "unchanged".
        let [user, group] = <[u32; 2]>::from(self.owner).map(|id| (id != u32::MAX).then_some(id));
        let user = user.map(Uid::from_raw);
        let group = group.map(Gid::from_raw);
        let itself = AtFlags::SYMLINK_NOFOLLOW;
        fs::chownat(directory, name, user, group, itself)?;
        Ok(fs::utimensat(directory, name, &self.times(), itself)?)
    }

    fn times(&self) -> Timestamps {
        let (tv_sec, tv_nsec) = self.modified;
        Timestamps {
            last_access: Timespec { tv_sec, tv_nsec },
            last_modification: Timespec { tv_sec, tv_nsec },
        }
    }
}

/// Lists the extended attributes, except those that belong to the host, such as SELinux labels.
fn extended_names(file: &File) -> io::Result<Vec<Vec<u8>>> {
    if let Ok(0) | Err(Errno::NOTSUP) = fs::flistxattr(file, &mut [0_u8; 1][..]) {
        return Ok(Vec::new());
    }
    let mut list = vec![0_u8; LONGEST];
    let length = fs::flistxattr(file, &mut list[..])?;
    let copied: [&[u8]; 3] = [b"user.", b"system.posix_acl_", b"security.capability"];
    let names = list[..length].split(|byte| *byte == 0);
    let names = names.filter(|name| copied.iter().any(|prefix| name.starts_with(prefix)));
    Ok(names.map(<[u8]>::to_vec).collect())
}
