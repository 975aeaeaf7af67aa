//! Answers FUSE's calls from the tree.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyStatfs, ReplyWrite, Request, SecurityContext,
    SetAttr, TimeOrNow, WriteFlags,
};

use super::content::Content;
use super::tree::{Entry, FsError, Inode, Tree};

/// The kernel must not cache anything: after a crash every read must see the durable state.
const TTL: Duration = Duration::ZERO;
const BLOCK: u32 = 4096;
/// The size that an unlimited disk reports.
const UNLIMITED: usize = 1 << 30;
/// `O_DSYNC`, which `O_SYNC` contains (Linux, all architectures that we build for).
const O_DSYNC: i32 = 0o10000;

pub(super) fn lock(tree: &Mutex<Tree>) -> MutexGuard<'_, Tree> {
    tree.lock().unwrap_or_else(PoisonError::into_inner)
}
impl From<FsError> for Errno {
    fn from(error: FsError) -> Self {
        match error {
            FsError::NoEntry => Self::ENOENT,
            FsError::Exists => Self::EEXIST,
            FsError::NotFolder => Self::ENOTDIR,
            FsError::IsFolder => Self::EISDIR,
            FsError::NotEmpty => Self::ENOTEMPTY,
            FsError::Full => Self::ENOSPC,
        }
    }
}

fn size_of(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn attributes(number: u64, inode: &Inode) -> FileAttr {
    let (kind, size) = match &inode.entry {
        Entry::File(content) => (FileType::RegularFile, content.now().len() as u64),
        Entry::Folder { .. } => (FileType::Directory, 0),
        Entry::Link(target) => (FileType::Symlink, target.as_os_str().len() as u64),
        Entry::Socket => (FileType::Socket, 0),
    };
    FileAttr {
        ino: INodeNo(number),
        size,
        blocks: size.div_ceil(512),
        atime: UNIX_EPOCH,
        mtime: inode.changed,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind,
        perm: inode.mode,
        nlink: 1,
        uid: inode.uid,
        gid: inode.gid,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    }
}

fn inode(entry: Entry, mode: Mode, owner: Owner) -> Inode {
    Inode {
        entry,
        mode: mode.bits(),
        uid: owner.uid,
        gid: owner.gid,
        changed: SystemTime::now(),
    }
}

/// The file system that is mounted.
pub(super) struct LossyFs(pub(super) Arc<Mutex<Tree>>);

impl LossyFs {
    fn made(&self, folder: INodeNo, name: &OsStr, inode: Inode, reply: ReplyEntry) {
        let mut tree = lock(&self.0);
        let made = tree.create(folder.0, name, inode);
        match made.and_then(|number| Ok(attributes(number, tree.inode(number)?))) {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error.into()),
        }
    }
}

fn done(outcome: Result<(), FsError>, reply: ReplyEmpty) {
    match outcome {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}

impl Filesystem for LossyFs {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let tree = lock(&self.0);
        let found = tree.lookup(parent.0, name);
        match found.and_then(|number| Ok(attributes(number, tree.inode(number)?))) {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn getattr(&self, _: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match lock(&self.0).inode(number.0) {
            Ok(inode) => reply.attr(&TTL, &attributes(number.0, inode)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        number: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let mut tree = lock(&self.0);
        let resized = changes
            .size
            .map_or(Ok(()), |size| tree.resize(number.0, size_of(size)));
        match resized.and_then(|()| tree.inode_mut(number.0)) {
            Ok(inode) => {
                inode.mode = changes.mode.map_or(inode.mode, |mode| mode.bits());
                inode.uid = changes.uid.unwrap_or(inode.uid);
                inode.gid = changes.gid.unwrap_or(inode.gid);
                inode.changed = match changes.mtime {
                    Some(TimeOrNow::SpecificTime(time)) => time,
                    Some(TimeOrNow::Now) => SystemTime::now(),
                    None => inode.changed,
                };
                reply.attr(&TTL, &attributes(number.0, inode));
            }
            Err(error) => reply.error(error.into()),
        }
    }

    fn readlink(&self, _: &Request, number: INodeNo, reply: ReplyData) {
        match lock(&self.0).inode(number.0).map(|inode| &inode.entry) {
            Ok(Entry::Link(target)) => reply.data(target.as_os_str().as_encoded_bytes()),
            Ok(_) => reply.error(Errno::EINVAL),
            Err(error) => reply.error(error.into()),
        }
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        _device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let entry = match kind {
            FileType::Socket => Entry::Socket,
            FileType::RegularFile => Entry::File(Content::default()),
            _ => return reply.error(Errno::EPERM),
        };
        self.made(parent, name, inode(entry, mode - umask, owner), reply);
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        self.made(
            parent,
            name,
            inode(Entry::folder(), mode - umask, owner),
            reply,
        );
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let link = Entry::Link(target.to_owned());
        self.made(
            parent,
            name,
            inode(link, Mode::from_bits_truncate(0o777), owner),
            reply,
        );
    }

    fn link(&self, _: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let mut tree = lock(&self.0);
        let linked = tree.link(number.0, parent.0, name);
        match linked.and_then(|()| Ok(attributes(number.0, tree.inode(number.0)?))) {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(lock(&self.0).unlink(parent.0, name), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(lock(&self.0).remove_folder(parent.0, name), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        to: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let mut tree = lock(&self.0);
        if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            return reply.error(Errno::EINVAL);
        }
        let taken = tree.lookup(to.0, new_name).is_ok();
        if flags.contains(RenameFlags::RENAME_NOREPLACE) && taken {
            return reply.error(Errno::EEXIST);
        }
        done(tree.rename(parent.0, name, to.0, new_name), reply);
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _kill_suid_gid: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let mut tree = lock(&self.0);
        let file = inode(Entry::File(Content::default()), mode - umask, owner);
        let made = tree.create(parent.0, name, file);
        match made.and_then(|number| Ok(attributes(number, tree.inode(number)?))) {
            Ok(attributes) => {
                let nothing = FopenFlags::empty();
                reply.created(&TTL, &attributes, Generation(0), FileHandle(0), nothing);
            }
            Err(error) => reply.error(error.into()),
        }
    }

    fn read(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match lock(&self.0).file_mut(number.0) {
            Ok(content) => {
                let start = size_of(offset).min(content.now().len());
                let end = start.saturating_add(size as usize).min(content.now().len());
                reply.data(&content.now()[start..end]);
            }
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let mut tree = lock(&self.0);
        let mut written = tree.write(number.0, size_of(offset), data);
        if written.is_ok() && flags.0 & O_DSYNC != 0 {
            written = tree.sync(number.0);
        }
        match written {
            Ok(()) => reply.written(u32::try_from(data.len()).unwrap_or(u32::MAX)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        // Only plain allocation, which may grow the file.
        if !mode.is_empty() {
            return reply.error(Errno::EOPNOTSUPP);
        }
        let mut tree = lock(&self.0);
        let end = size_of(offset.saturating_add(length));
        let size = tree
            .file_mut(number.0)
            .map(|content| content.now().len().max(end));
        done(size.and_then(|size| tree.resize(number.0, size)), reply);
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        // close() does not sync.
        reply.ok();
    }

    fn fsync(&self, _: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        done(lock(&self.0).sync(number.0), reply);
    }

    fn fsyncdir(&self, _: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        done(lock(&self.0).sync(number.0), reply);
    }

    fn readdir(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let tree = lock(&self.0);
        let names = match tree.names(number.0) {
            Ok(names) => names,
            Err(error) => return reply.error(error.into()),
        };
        let own = [(".", number.0), ("..", number.0)].map(|(name, at)| (OsStr::new(name), at));
        let all = own
            .into_iter()
            .chain(names.iter().map(|(name, at)| (name.as_os_str(), *at)));
        for (position, (name, at)) in all.enumerate().skip(size_of(offset)) {
            let kind = match tree.inode(at).map(|inode| &inode.entry) {
                Ok(Entry::Folder { .. }) => FileType::Directory,
                Ok(Entry::Link(_)) => FileType::Symlink,
                Ok(Entry::Socket) => FileType::Socket,
                _ => FileType::RegularFile,
            };
            if reply.add(INodeNo(at), position as u64 + 1, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let tree = lock(&self.0);
        let total = tree.capacity().unwrap_or(UNLIMITED);
        let free = total.saturating_sub(tree.used()) as u64 / u64::from(BLOCK);
        let total = total as u64 / u64::from(BLOCK);
        reply.statfs(total, free, free, 1 << 20, 1 << 20, BLOCK, 255, BLOCK);
    }
}
