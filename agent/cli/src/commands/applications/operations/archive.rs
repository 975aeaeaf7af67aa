//! Packs local files into a tar archive, and unpacks the archive of a container, which is not trusted.
//!
//! The first entry of an archive is its root, and all others must be below that one. No link is ever followed, whether
//! the archive has created it or it was there before. Owners, special files and setuid bits are not restored.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use tar::{Archive, Builder, Entry, EntryType, Header};

/// The modification time and the size of each packed entry, by its path below the root.
pub(super) type Stamps = BTreeMap<PathBuf, (u64, u64)>;

/// Local files to pack.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// The directory in the archive, which gets no entry of its own.
    pub(super) parent: PathBuf,
    /// The path below `parent`. If it is empty, the archive has only the directory's content.
    pub(super) name: PathBuf,
    /// Otherwise the files belong to root.
    pub(super) keeps_owners: bool,
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Unlike `Path::join`, adds no slash for an empty path.
fn join(root: &Path, below: &Path) -> PathBuf {
    root.components().chain(below.components()).collect()
}

impl Source {
    pub(super) fn pack(&self, to: impl Write) -> io::Result<Stamps> {
        let mut archive = Builder::new(to);
        let mut stamps = Stamps::new();
        let mut open = vec![PathBuf::new()];
        while let Some(below) = open.pop() {
            let path = join(&self.path, &below);
            let name = join(&self.parent, &join(&self.name, &below));
            let metadata = fs::symlink_metadata(&path).map_err(at(&path))?;
            let mut header = Header::new_gnu();
            header.set_metadata(&metadata);
            header.set_mode(metadata.mode() & 0o7777);
            if !self.keeps_owners {
                header.set_uid(0);
                header.set_gid(0);
            }
            stamps.insert(below.clone(), (header.mtime()?, header.size()?));
            if metadata.is_dir() {
                for entry in fs::read_dir(&path).map_err(at(&path))? {
                    open.push(below.join(entry?.file_name()));
                }
                if name != self.parent {
                    archive.append_data(&mut header, name, io::empty())?;
                }
            } else if metadata.is_symlink() {
                archive.append_link(&mut header, name, fs::read_link(&path)?)?;
            } else if metadata.is_file() {
                let mut content = File::open(&path).map_err(at(&path))?.take(metadata.len());
                archive.append_data(&mut header, name, &mut content)?;
                if content.limit() > 0 {
                    return Err(at(&path)(io::Error::other(
                        "the file shrank while it was read",
                    )));
                }
            } else if below.as_os_str().is_empty() {
                return Err(at(&path)(io::Error::other(
                    "it is neither a file nor a directory",
                )));
            }
        }
        archive.finish()?;
        Ok(stamps)
    }
}

/// Unpacks an archive, except for the entries that are `unchanged`. `root_for` is told whether the root is a
/// directory, and returns its local path. The result lists the special files that were left out.
pub(super) fn unpack(
    from: impl Read,
    root_for: impl FnOnce(bool) -> io::Result<PathBuf>,
    unchanged: &Stamps,
) -> io::Result<Vec<PathBuf>> {
    let mut archive = Archive::new(from);
    let mut entries = archive.entries()?;
    let first = entries
        .next()
        .ok_or_else(|| io::Error::other("the archive is empty"))??;
    let mut tree = Tree {
        root: root_for(first.header().entry_type().is_dir())?,
        prefix: plain(&first.path()?)?,
        new_directories: Vec::new(),
        skipped: Vec::new(),
    };
    for entry in [Ok(first)].into_iter().chain(entries) {
        let mut entry = entry?;
        let below = tree.below(&entry.path()?)?;
        let stamp = (entry.header().mtime()?, entry.size());
        if unchanged.get(&below) != Some(&stamp) {
            let path = tree.local(&below)?;
            tree.create(&path, &mut entry).map_err(at(&path))?;
        }
    }
    // A directory may be read-only, so it gets its mode after its content.
    for (path, mode) in tree.new_directories.iter().rev() {
        fs::set_permissions(path, Permissions::from_mode(*mode)).map_err(at(path))?;
    }
    Ok(tree.skipped)
}

struct Tree {
    root: PathBuf,
    /// The root's path in the archive.
    prefix: PathBuf,
    new_directories: Vec<(PathBuf, u32)>,
    skipped: Vec<PathBuf>,
}

fn outside(path: &Path) -> io::Error {
    io::Error::other(format!(
        "the archive's entry {} leads outside the destination",
        path.display()
    ))
}

/// The path without `.` and a leading slash.
fn plain(path: &Path) -> io::Result<PathBuf> {
    let parts = path.components().filter_map(|part| match part {
        Component::Normal(name) => Some(Ok(name)),
        Component::CurDir | Component::RootDir => None,
        Component::ParentDir | Component::Prefix(_) => Some(Err(outside(path))),
    });
    parts.collect()
}

impl Tree {
    fn below(&self, in_archive: &Path) -> io::Result<PathBuf> {
        let path = plain(in_archive)?;
        let below = path
            .strip_prefix(&self.prefix)
            .map_err(|_| outside(in_archive))?;
        Ok(below.to_owned())
    }

    /// Everything from the root to the entry's parent must be a real directory. Directories are never replaced.
    fn local(&self, below: &Path) -> io::Result<PathBuf> {
        let mut path = self.root.clone();
        for part in below.components() {
            if !fs::symlink_metadata(&path).map_err(at(&path))?.is_dir() {
                return Err(outside(below));
            }
            path.push(part);
        }
        Ok(path)
    }

    fn create(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        let mode = entry.header().mode()? & 0o777;
        let present = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found?),
        };
        match (kind.is_dir(), present.as_ref().map(fs::Metadata::is_dir)) {
            (true, Some(true)) => return Ok(()),
            (true, Some(false)) => {
                return Err(io::Error::other(
                    "a directory cannot replace this file or link",
                ));
            }
            (false, Some(true)) => {
                return Err(io::Error::other(
                    "a file or link cannot replace this directory",
                ));
            }
            _ => {}
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        let make_room = || present.as_ref().map_or(Ok(()), |_| fs::remove_file(path));
        match kind {
            EntryType::Directory => {
                self.new_directories.push((path.to_owned(), mode));
                fs::create_dir(path)
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                write_file(path, mode, entry)
            }
            EntryType::Symlink => make_room().and_then(|()| symlink(target, path)),
            EntryType::Link => {
                let original = self.local(&self.below(&target)?)?;
                if !fs::symlink_metadata(&original)?.is_file() || original == path {
                    return Err(outside(&target));
                }
                make_room().and_then(|()| fs::hard_link(original, path))
            }
            _ => {
                self.skipped.push(path.to_owned());
                Ok(())
            }
        }
    }
}

/// Replaces the file only when all of its content has arrived.
fn write_file(path: &Path, mode: u32, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let mut file = tempfile::Builder::new()
        .prefix(".swarmer-cp")
        .tempfile_in(directory)?;
    if io::copy(entry, &mut file)? != entry.size() {
        return Err(io::Error::other("the archive ends within this file"));
    }
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    if let Some(time) = UNIX_EPOCH.checked_add(Duration::from_secs(entry.header().mtime()?)) {
        file.as_file().set_modified(time)?;
    }
    file.persist(path).map(drop).map_err(|error| error.error)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries have the forms `NAME/`, `NAME`, `NAME->SYMLINK` and `NAME=>HARDLINK`. Their names are not checked.
    fn archive(entries: &str) -> Vec<u8> {
        let mut archive = Builder::new(Vec::new());
        for entry in entries.split(' ') {
            let (kind, (name, target)) = match (entry.split_once("->"), entry.split_once("=>")) {
                (Some(link), _) => (EntryType::Symlink, link),
                (_, Some(link)) => (EntryType::Link, link),
                _ if entry.ends_with('/') => (EntryType::Directory, (entry, "")),
                _ => (EntryType::Regular, (entry, "")),
            };
            let content = if kind.is_file() { "changed" } else { "" };
            let mut header = Header::new_old();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
            header.set_entry_type(kind);
            header.set_size(content.len() as u64);
            header.set_mode(0o4777);
            header.set_mtime(1);
            header.set_cksum();
            archive.append(&header, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn no_archive_changes_anything_outside_the_destination() {
        for (entries, is_accepted) in [
            ("d/ d/a d/b=>d/a d/c->../other/key", true),
            // kubernetes/kubernetes#61297
            ("d/ d/../other/key", false),
            ("d/ other/key", false),
            ("d/ TOP/other/key", false),
            ("../other/key", false),
            ("d key", false),
            // CVE-2019-1002101 and CVE-2019-11251
            ("d/ d/a->../other d/a/key", false),
            ("d/ d/a->. d/b->a/.. d/b/other/key", false),
            ("d->other d/key", false),
            ("d/ d/a->../other d/a/", false),
            ("d/ d/a/ d/a->../other", false),
            ("d/ d/a->../other/key d/a", true),
            ("d/ d/a=>TOP/other/key", false),
            ("d/ d/a->../other d/b=>d/a/key", false),
            ("d/ d/a->../other/key d/b=>d/a", false),
        ] {
            let top = tempfile::tempdir().unwrap();
            let other = top.path().join("other");
            let key = top.path().join("other/key");
            fs::create_dir(&other).unwrap();
            fs::write(&key, "secret").unwrap();
            let state = || {
                [&other, &key].map(|path| {
                    fs::metadata(path)
                        .map(|metadata| (metadata.mode(), metadata.nlink()))
                        .unwrap()
                })
            };
            let before = state();
            let bytes = archive(&entries.replace("TOP", top.path().to_str().unwrap()));
            let result = unpack(&bytes[..], |_| Ok(top.path().join("out")), &Stamps::new());
            assert_eq!(result.is_ok(), is_accepted, "{entries}: {result:?}");
            assert_eq!(
                (fs::read_to_string(&key).unwrap().as_str(), state()),
                ("secret", before),
                "{entries}"
            );
            assert!(fs::read_dir(top.path()).unwrap().count() <= 2, "{entries}");
            if is_accepted {
                assert_eq!(
                    fs::metadata(top.path().join("out/a")).unwrap().mode() & 0o7777,
                    0o777
                );
            }
        }
    }

    #[test]
    fn a_broken_download_keeps_the_earlier_file() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("dump");
        fs::write(&path, "earlier").unwrap();
        assert!(
            unpack(
                &archive("dump")[..515],
                |_| Ok(path.clone()),
                &Stamps::new()
            )
            .is_err()
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), "earlier");
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_directory_survives_a_round_trip_and_unchanged_files_are_not_written_back() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("in");
        let copy = top.path().join("out");
        let long = "é".repeat(100);
        fs::create_dir_all(path.join("empty")).unwrap();
        fs::write(path.join(&long), "first").unwrap();
        symlink(&long, path.join("link")).unwrap();
        let source = Source {
            path: path.clone(),
            parent: "a".into(),
            name: "b".into(),
            keeps_owners: false,
        };
        let mut bytes = Vec::new();
        let stamps = source.pack(&mut bytes).unwrap();
        unpack(&bytes[..], |_| Ok(copy.clone()), &Stamps::new()).unwrap();
        assert_eq!(fs::read_to_string(copy.join("link")).unwrap(), "first");
        assert!(copy.join("empty").is_dir());
        fs::write(path.join(&long), "edited meanwhile").unwrap();
        unpack(&bytes[..], |_| Ok(path.clone()), &stamps).unwrap();
        assert_eq!(
            fs::read_to_string(path.join(&long)).unwrap(),
            "edited meanwhile"
        );
    }
}
