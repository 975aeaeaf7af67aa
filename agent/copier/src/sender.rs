//! The reading side of the copier. It remembers what the mirror has, and sends the differences.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{Dir, OFlags, readlinkat, syncfs};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use swarmer_plan::volumes::WriteActivity;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::clock;
use twox_hash::XxHash3_128;

use super::attributes::Attributes;
use super::blocks::{BLOCK, Blocks, ZEROS};
use super::change::{Change, FileId, FileKind, RawPath, VERSION};
use super::scan::{Entry, Stamp, changed_paths};
use super::tree::{naming, open_in, split_path};

/// Changes are sent in batches of about this many bytes. An encoded batch must fit into a buffer below 512 kB, or
/// the allocator maps new pages for each one (see `swarmer.service`).
const BATCH: usize = 3 * BLOCK;
/// A ctime is trusted only if it is this many milliseconds older than the last sync. Timestamps are coarse, and a
/// write sets the time before it changes the content.
const MARGIN: i64 = 1000;

/// Describes the content of the mirror. It must be discarded after a pass has failed.
#[derive(Serialize, Deserialize)]
pub struct Sender {
    /// The hash seed is random, so that nobody who writes to the volume can construct blocks with equal hashes.
    seed: u64,
    /// When the file system was last synced, in Unix milliseconds.
    synced: i64,
    /// The directory of each path is also an entry.
    entries: BTreeMap<RawPath, Entry>,
    /// The stamp and the block hashes of each regular file.
    files: HashMap<FileId, (Option<Stamp>, Vec<u128>)>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Pass {
    /// The total length of all files.
    pub bytes: u64,
    pub sent: u64,
    /// The duration without the sync, which the final pass does not need.
    pub took: Duration,
    /// The number of regular files.
    #[serde(default)]
    pub files: u64,
    #[serde(default)]
    pub activity: WriteActivity,
}

/// The state of one pass.
struct Walk<'a> {
    known: &'a mut Sender,
    root: &'a File,
    live: bool,
    send: &'a mut dyn FnMut(Vec<Change>) -> io::Result<()>,
    batch: (Vec<Change>, usize),
    /// The paths that this pass has added, removed or replaced, with what the mirror still has there.
    replaced: BTreeMap<RawPath, Option<FileKind>>,
    /// The lengths of the files that this pass has read and that have no stamp.
    unstamped: HashMap<FileId, u64>,
    attributes: Vec<(RawPath, Attributes)>,
    zeros_hash: u128,
    pass: Pass,
}

impl Default for Sender {
    fn default() -> Self {
        Self::new()
    }
}

impl Sender {
    /// Creates the sender for an empty mirror.
    pub fn new() -> Self {
        Self {
            seed: random::u64(),
            synced: 0,
            entries: [(b".".to_vec(), (FileKind::Folder, None))].into(),
            files: HashMap::new(),
        }
    }

    /// Serializes the sender for the mirror that is sealed with `token`.
    pub fn encode(&self, token: u64) -> io::Result<Vec<u8>> {
        postcard::to_vec(&(VERSION, token, self)).map_err(io::Error::other)
    }

    /// The first pass of the decoded sender lists all directories, because version 0.2.0 may have stored a
    /// directory's stamp without all of its content.
    pub fn decode(bytes: &[u8], token: u64) -> Option<Self> {
        let (head, rest) = postcard::take_from_bytes::<(u32, u64)>(bytes).ok()?;
        let mut sender: Self =
            (head == (VERSION, token)).then(|| postcard::from_bytes(rest).ok())??;
        for (kind, stamp) in sender.entries.values_mut() {
            if *kind == FileKind::Folder {
                *stamp = None;
            }
        }
        Some(sender)
    }

    /// Sends what has changed. `live` means that programs may write during the pass.
    pub fn pass(
        &mut self,
        directory: &Path,
        live: bool,
        send: &mut dyn FnMut(Vec<Change>) -> io::Result<()>,
    ) -> io::Result<Pass> {
        let root = File::open(directory)?;
        if live {
            // A dirty page of a memory-mapped file can change without a new ctime. The sync write-protects all
            // pages, so the next write to any of them updates the ctime.
            self.synced = clock::unix_millis().0.cast_signed();
            syncfs(&root)?;
        }
        let begun = clock::now();
        let changed = changed_paths(&root, &self.entries)?;
        let activity = if changed.is_empty() {
            WriteActivity::Unchanged
        } else {
            WriteActivity::Settled
        };
        let mut walk = Walk {
            zeros_hash: XxHash3_128::oneshot_with_seed(self.seed, &ZEROS),
            known: self,
            root: &root,
            live,
            send,
            batch: (vec![Change::Version(VERSION)], 0),
            replaced: BTreeMap::new(),
            unstamped: HashMap::new(),
            attributes: Vec::new(),
            pass: Pass {
                activity,
                ..Pass::default()
            },
        };
        for path in changed {
            // The path is no longer known if its directory has just been removed.
            if walk.known.entries.contains_key(&path) {
                walk.update(path)?;
            }
        }
        let pass = walk.finish()?;
        let took = begun.elapsed();
        Ok(Pass { took, ..pass })
    }

    #[cfg(test)]
    pub(super) fn set_synced(&mut self, unix_millis: i64) {
        self.synced = unix_millis;
    }

    fn stamp(&self, metadata: &Metadata) -> Option<Stamp> {
        let changed = metadata.ctime().saturating_mul(1000) + metadata.ctime_nsec() / 1_000_000;
        let stamp = (
            metadata.len(),
            metadata.ino(),
            metadata.ctime(),
            metadata.ctime_nsec(),
        );
        (changed < self.synced - MARGIN).then_some(stamp)
    }
}

/// Whether the path was removed or replaced since its directory was listed.
fn has_vanished(error: &io::Error) -> bool {
    let number = Errno::from_io_error(error);
    matches!(number, Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}

fn reopen(root: &File, path: &[u8], metadata: &Metadata) -> io::Result<File> {
    let file = open_in(root, path, OFlags::RDONLY)?;
    if file.metadata()?.ino() == metadata.ino() {
        Ok(file)
    } else {
        Err(Errno::NOENT.into())
    }
}

impl Walk<'_> {
    /// Brings a known path up to date, together with all new paths below it.
    fn update(&mut self, path: RawPath) -> io::Result<()> {
        let mut paths = vec![path];
        while let Some(path) = paths.pop() {
            let found = open_in(self.root, &path, OFlags::PATH);
            // Any other path that vanishes shows that something is writing to the volume right now.
            let may_vanish = self.live || found.is_err() && self.known.entries.contains_key(&path);
            match found.and_then(|found| self.visit(&path, &found)) {
                Ok(new) => paths.extend(new),
                Err(error) if may_vanish && has_vanished(&error) => self.vanish(&path),
                Err(error) => return Err(naming(&path, &error)),
            }
        }
        Ok(())
    }

    /// Returns the paths in a directory that are not known yet.
    fn visit(&mut self, path: &[u8], found: &File) -> io::Result<Vec<RawPath>> {
        let metadata = found.metadata()?;
        let kind = metadata.file_type();
        let stamp = self.known.stamp(&metadata);
        let mut new = Vec::new();
        let mut attributes = Attributes::basic(&metadata);
        let entry = if kind.is_file() {
            let id = (metadata.dev(), metadata.ino());
            let before = self.known.files.get(&id).and_then(|(stamp, _)| *stamp);
            let is_current = match stamp {
                Some(_) => stamp == before,
                None => self.unstamped.contains_key(&id),
            };
            if !is_current {
                self.send_file(id, &reopen(self.root, path, &metadata)?, &metadata)?;
            }
            self.record(path, (FileKind::File(id), stamp));
            return Ok(new);
        } else if kind.is_dir() {
            let directory = reopen(self.root, path, &metadata)?;
            attributes = Attributes::of(&directory, &metadata)?;
            for one in Dir::new(directory)? {
                match one?.file_name().to_bytes() {
                    b"." | b".." => {}
                    name => {
                        let inside = [path, b"/", name].concat();
                        if !self.known.entries.contains_key(&inside) {
                            new.push(inside);
                        }
                    }
                }
            }
            FileKind::Folder
        } else if kind.is_symlink() {
            FileKind::Symlink(readlinkat(found, "", Vec::new())?.into_bytes())
        } else if kind.is_fifo() {
            FileKind::Pipe
        } else if kind.is_socket() {
            // A socket is useless without the program that listens on it.
            if self.known.entries.contains_key(path) {
                self.vanish(path);
            }
            return Ok(new);
        } else {
            return Err(io::Error::other("device files cannot be copied"));
        };
        self.attributes.push((path.to_vec(), attributes));
        self.record(path, (entry, stamp));
        Ok(new)
    }

    fn record(&mut self, path: &[u8], entry: Entry) {
        if entry.1.is_none() {
            self.pass.activity = WriteActivity::Recent;
        }
        match self.known.entries.get_mut(path) {
            Some(known) if known.0 == entry.0 => known.1 = entry.1,
            known => {
                if known.is_some() {
                    self.remove(path);
                }
                self.replaced.entry(path.to_vec()).or_default();
                self.known.entries.insert(path.to_vec(), entry);
            }
        }
    }

    /// Removes a path and everything below it.
    fn remove(&mut self, path: &[u8]) {
        // `0` is the character after `/`.
        let below = [path, b"/"].concat()..[path, b"0"].concat();
        let below = self
            .known
            .entries
            .range(below)
            .map(|(path, _)| path.clone());
        for path in below.chain([path.to_vec()]).collect::<Vec<_>>() {
            if let Some((kind, _)) = self.known.entries.remove(&path) {
                self.replaced.entry(path).or_insert(Some(kind));
            }
        }
    }

    /// In a live pass, a path also vanishes while a directory further up is renamed and renamed back. The path's
    /// own directory keeps its ctime then, so the next pass has to list that directory regardless.
    fn vanish(&mut self, path: &[u8]) {
        self.remove(path);
        if self.live
            && let Some((_, stamp)) = self.known.entries.get_mut(split_path(path).0)
        {
            *stamp = None;
            self.pass.activity = WriteActivity::Recent;
        }
    }

    fn send_file(&mut self, id: FileId, file: &File, metadata: &Metadata) -> io::Result<()> {
        let mut blocks = Blocks::new(file, metadata)?;
        let (_, had) = self.known.files.remove(&id).unwrap_or_default();
        let mut hashes = Vec::new();
        let mut length = 0;
        // Data that is appended meanwhile waits for the next pass, or this pass might never end.
        while length < metadata.len() {
            let (block, hash) = match blocks.read(length)? {
                Some(block) => (
                    block,
                    XxHash3_128::oneshot_with_seed(self.known.seed, block),
                ),
                None => (&ZEROS[..], self.zeros_hash),
            };
            let is_there = match had.get(hashes.len()) {
                Some(before) => *before == hash,
                // Zeros beyond the end of the mirror's file are not sent, so that holes stay holes.
                None => hash == self.zeros_hash || *block == ZEROS[..block.len()],
            };
            if !is_there {
                self.pass.sent += block.len() as u64;
                self.push(Change::Block(id, length, Bytes::copy_from_slice(block)))?;
            }
            hashes.push(hash);
            length += block.len() as u64;
            if block.len() < BLOCK {
                break;
            }
        }
        let stamp = self.known.stamp(metadata);
        if stamp.is_none() {
            self.unstamped.insert(id, metadata.len());
        }
        hashes.shrink_to_fit();
        self.known.files.insert(id, (stamp, hashes));
        self.push(Change::File(id, length, Attributes::of(file, metadata)?))
    }

    /// Sends the names after the contents, and the times of directories after everything that changes them.
    fn finish(mut self) -> io::Result<Pass> {
        let replaced = std::mem::take(&mut self.replaced);
        let mut unlinked = BTreeSet::new();
        for (path, before) in replaced.iter().rev() {
            if let Some(FileKind::File(id)) = before {
                unlinked.insert(*id);
            }
            if before.is_some() {
                self.push(Change::Remove(path.clone()))?;
            }
        }
        for path in replaced.into_keys() {
            if let Some((kind, _)) = self.known.entries.get(&path) {
                self.push(Change::Add(path, kind.clone()))?;
            }
        }
        self.forget(unlinked)?;
        while let Some((path, attributes)) = self.attributes.pop() {
            self.push(Change::Attributes(path, attributes))?;
        }
        for (id, (stamp, _)) in &self.known.files {
            self.pass.bytes += match stamp {
                Some((length, ..)) => *length,
                None => self.unstamped.get(id).copied().unwrap_or(0),
            };
        }
        self.pass.files = self.known.files.len() as u64;
        (self.send)(self.batch.0)?;
        Ok(self.pass)
    }

    /// Deletes those of the `unlinked` files that have no other name.
    fn forget(&mut self, mut unlinked: BTreeSet<FileId>) -> io::Result<()> {
        for (kind, _) in self.known.entries.values() {
            if unlinked.is_empty() {
                break;
            }
            if let FileKind::File(id) = kind {
                unlinked.remove(id);
            }
        }
        for id in unlinked {
            self.known.files.remove(&id);
            self.push(Change::Forget(id))?;
        }
        Ok(())
    }

    fn push(&mut self, change: Change) -> io::Result<()> {
        self.batch.1 += 256
            + match &change {
                Change::Block(_, _, bytes) => bytes.len(),
                Change::File(_, _, all) | Change::Attributes(_, all) => all.size(),
                _ => 0,
            };
        self.batch.0.push(change);
        if self.batch.1 < BATCH {
            Ok(())
        } else {
            (self.send)(std::mem::take(&mut self.batch).0)
        }
    }
}
