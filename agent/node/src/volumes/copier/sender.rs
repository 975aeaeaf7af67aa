//! The side that reads.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{Dir, OFlags, readlinkat, syncfs};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use super::attributes::Attributes;
use super::change::{Change, FileId, FileKind, RawPath, VERSION};
use super::tree::{naming, open_in};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::clock;

const BLOCK: usize = 64 * 1024;
static ZEROS: [u8; BLOCK] = [0; BLOCK];
/// Changes are sent together up to so many bytes.
const BATCH: usize = 512 * 1024;
/// Milliseconds. Files' times are coarse, and a write sets the time before it changes the content.
const MARGIN: i64 = 1000;

/// Length, inode, and when the inode changed last. Unlike the other times, programs can't set that one.
type Stamp = (u64, u64, i64, i64);

/// What the mirror has. After a pass that failed it is worthless.
#[derive(Serialize, Deserialize)]
pub(crate) struct Sender {
    /// Nobody who writes to the volume can know which blocks have equal hashes.
    seed: u64,
    /// When all was last written to the disk, in Unix milliseconds.
    synced: i64,
    /// Without a stamp: it may change without getting another one.
    entries: BTreeMap<RawPath, (FileKind, Option<Stamp>)>,
    files: HashMap<FileId, (Option<Stamp>, Vec<u128>)>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// Of all files.
    pub(crate) bytes: u64,
    pub(crate) sent: u64,
    /// Without the sync, which the last pass does not need.
    pub(crate) took: Duration,
}

struct Walk<'a> {
    known: &'a mut Sender,
    send: &'a mut dyn FnMut(Vec<Change>) -> io::Result<()>,
    batch: (Vec<Change>, usize),
    entries: BTreeMap<RawPath, (FileKind, Option<Stamp>)>,
    files: HashSet<FileId>,
    attributes: Vec<(RawPath, Attributes)>,
    pass: Pass,
}

impl Sender {
    /// For an empty mirror.
    pub(crate) fn new() -> Self {
        Self {
            seed: random::u64(),
            synced: 0,
            entries: [(b".".to_vec(), (FileKind::Folder, None))].into(),
            files: HashMap::new(),
        }
    }

    /// For the mirror that is sealed with `token`.
    pub(crate) fn encode(&self, token: u64) -> io::Result<Vec<u8>> {
        postcard::to_stdvec(&(VERSION, token, self)).map_err(io::Error::other)
    }

    pub(crate) fn decode(bytes: &[u8], token: u64) -> Option<Self> {
        let (head, rest) = postcard::take_from_bytes::<(u32, u64)>(bytes).ok()?;
        (head == (VERSION, token)).then(|| postcard::from_bytes(rest).ok())?
    }

    /// Sends what has changed. `live`: programs may write meanwhile.
    pub(crate) fn pass(
        &mut self,
        folder: &Path,
        live: bool,
        send: &mut dyn FnMut(Vec<Change>) -> io::Result<()>,
    ) -> io::Result<Pass> {
        let root = File::open(folder)?;
        if live {
            // A page of a memory-mapped file changes without a new time until it was written out.
            self.synced = clock::unix_millis().cast_signed();
            syncfs(&root)?;
        }
        let begun = clock::now();
        let mut walk = Walk {
            known: self,
            send,
            batch: (vec![Change::Version(VERSION)], 0),
            entries: BTreeMap::new(),
            files: HashSet::new(),
            attributes: Vec::new(),
            pass: Pass::default(),
        };
        let mut paths = vec![b".".to_vec()];
        while let Some(path) = paths.pop() {
            match walk.visit(&root, &path) {
                Ok(inside) => paths.extend(inside),
                Err(error) if live && has_vanished(&error) => {}
                Err(error) => return Err(naming(&path, &error)),
            }
        }
        let pass = walk.finish()?;
        let took = begun.elapsed();
        Ok(Pass { took, ..pass })
    }

    fn stamp(&self, about: &Metadata) -> Option<Stamp> {
        let changed = about.ctime().saturating_mul(1000) + about.ctime_nsec() / 1_000_000;
        let stamp = (about.len(), about.ino(), about.ctime(), about.ctime_nsec());
        (changed < self.synced - MARGIN).then_some(stamp)
    }
}

/// It was removed or replaced since its folder was listed.
fn has_vanished(error: &io::Error) -> bool {
    let number = Errno::from_io_error(error);
    matches!(number, Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}

fn reopen(root: &File, path: &[u8], about: &Metadata) -> io::Result<File> {
    let file = open_in(root, path, OFlags::RDONLY)?;
    match file.metadata()?.ino() == about.ino() {
        true => Ok(file),
        false => Err(Errno::NOENT.into()),
    }
}

impl Walk<'_> {
    /// Returns the paths in it, if it is a folder.
    fn visit(&mut self, root: &File, path: &[u8]) -> io::Result<Vec<RawPath>> {
        let found = open_in(root, path, OFlags::PATH)?;
        let about = found.metadata()?;
        let (kind, stamp) = (about.file_type(), self.known.stamp(&about));
        let (mut inside, mut attributes) = (Vec::new(), Attributes::basic(&about));
        let entry = if kind.is_file() {
            let id = (about.dev(), about.ino());
            if !self.files.contains(&id) {
                let before = self.known.files.get(&id).and_then(|(stamp, _)| *stamp);
                if stamp.is_none() || stamp != before {
                    self.send_file(id, &reopen(root, path, &about)?, &about)?;
                }
                self.files.insert(id);
                self.pass.bytes += about.len();
            }
            self.entries
                .insert(path.to_vec(), (FileKind::File(id), None));
            return Ok(inside);
        } else if kind.is_dir() {
            let folder = reopen(root, path, &about)?;
            attributes = Attributes::of(&folder, &about)?;
            for one in Dir::new(folder)? {
                match one?.file_name().to_bytes() {
                    b"." | b".." => {}
                    name => inside.push([path, b"/", name].concat()),
                }
            }
            FileKind::Folder
        } else if kind.is_symlink() {
            FileKind::Symlink(readlinkat(&found, "", Vec::new())?.into_bytes())
        } else if kind.is_fifo() {
            FileKind::Pipe
        } else if kind.is_socket() {
            // It ends with the program that listens.
            return Ok(inside);
        } else {
            return Err(io::Error::other("device files cannot be copied"));
        };
        let now = (entry, stamp);
        if stamp.is_none() || self.known.entries.get(path) != Some(&now) {
            self.attributes.push((path.to_vec(), attributes));
        }
        self.entries.insert(path.to_vec(), now);
        Ok(inside)
    }

    fn send_file(&mut self, id: FileId, file: &File, about: &Metadata) -> io::Result<()> {
        let (_, had) = self.known.files.remove(&id).unwrap_or_default();
        let (mut hashes, mut length) = (Vec::new(), 0);
        let mut block = Vec::with_capacity(BLOCK);
        // What is appended meanwhile waits for the next pass, or this one might never end.
        while length < about.len() {
            block.clear();
            file.take(BLOCK as u64).read_to_end(&mut block)?;
            let hash = XxHash3_128::oneshot_with_seed(self.known.seed, &block);
            let is_there = match had.get(hashes.len()) {
                Some(before) => *before == hash,
                // So holes stay holes.
                None => block == ZEROS[..block.len()],
            };
            if !is_there {
                self.pass.sent += block.len() as u64;
                self.push(Change::Block(id, length, Bytes::copy_from_slice(&block)))?;
            }
            hashes.push(hash);
            length += block.len() as u64;
            if block.len() < BLOCK {
                break;
            }
        }
        let stamp = self.known.stamp(about);
        self.known.files.insert(id, (stamp, hashes));
        self.push(Change::File(id, length, Attributes::of(file, about)?))
    }

    /// Names come after contents, and folders' times after what changes them.
    fn finish(mut self) -> io::Result<Pass> {
        let before = std::mem::take(&mut self.known.entries);
        let now = std::mem::take(&mut self.entries);
        for (path, (entry, _)) in before.iter().rev() {
            if now.get(path).is_none_or(|(other, _)| other != entry) {
                self.push(Change::Remove(path.clone()))?;
            }
        }
        for (path, (entry, _)) in &now {
            if before.get(path).is_none_or(|(other, _)| other != entry) {
                self.push(Change::Add(path.clone(), entry.clone()))?;
            }
        }
        let gone = self
            .known
            .files
            .extract_if(|id, _| !self.files.contains(id));
        for id in gone.map(|(id, _)| id).collect::<Vec<_>>() {
            self.push(Change::Forget(id))?;
        }
        while let Some((path, attributes)) = self.attributes.pop() {
            self.push(Change::Attributes(path, attributes))?;
        }
        self.known.entries = now;
        (self.send)(self.batch.0)?;
        Ok(self.pass)
    }

    fn push(&mut self, change: Change) -> io::Result<()> {
        self.batch.1 += 256
            + match &change {
                Change::Block(_, _, bytes) => bytes.len(),
                Change::File(_, _, all) | Change::Attributes(_, all) => all.size(),
                _ => 0,
            };
        self.batch.0.push(change);
        match self.batch.1 < BATCH {
            true => Ok(()),
            false => (self.send)(std::mem::take(&mut self.batch).0),
        }
    }
}
