use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use proptest::prelude::*;
use rustix::fs::{CWD, FileType, Mode, XattrFlags, lgetxattr, mknodat, setxattr};
use swarmer_plan::volumes::WriteActivity;
use tempfile::TempDir;

use super::change::FileKind;
use super::*;

struct Pair {
    disk: TempDir,
    sender: Sender,
    mirror: Mirror,
}

impl Pair {
    fn new() -> Self {
        let disk = tempfile::tempdir().unwrap();
        fs::create_dir(disk.path().join("from")).unwrap();
        let mirror = Mirror::open(&disk.path().join("to"), false).unwrap();
        Self {
            disk,
            sender: Sender::new(),
            mirror,
        }
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.disk.path().join("from").join(name)
    }

    /// Runs a pass, asserts that both sides are equal, and returns how many bytes were sent.
    fn pass(&mut self, live: bool) -> u64 {
        self.checked_pass(live).sent
    }

    fn checked_pass(&mut self, live: bool) -> Pass {
        let from = self.path("");
        let pass = self
            .sender
            .pass(&from, live, &mut |changes| self.mirror.apply(changes));
        let pass = pass.unwrap();
        assert_eq!(listing(&self.disk.path().join("to/data")), listing(&from));
        let stored = fs::read_dir(self.disk.path().join("to/files")).unwrap();
        let lengths: Vec<u64> = stored
            .map(|file| file.unwrap().metadata().unwrap().len())
            .collect();
        assert_eq!(
            (pass.files, pass.bytes),
            (lengths.len() as u64, lengths.iter().sum())
        );
        pass
    }
}

/// Waits until the sender trusts the timestamps of all files that exist now.
fn settle() {
    std::thread::sleep(Duration::from_millis(1100));
}

/// Describes everything that a program can observe. A hard link is described by the first path of its file.
fn listing(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    let mut inodes = BTreeMap::new();
    let mut open = vec![PathBuf::new()];
    while let Some(name) = open.pop() {
        let path = root.join(&name);
        let about = fs::symlink_metadata(&path).unwrap();
        if about.is_dir() {
            open.extend(
                fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| name.join(entry.unwrap().file_name())),
            );
            open.sort();
        }
        let content = about.is_file().then(|| {
            let first = inodes.entry(about.ino()).or_insert(name.clone());
            (
                about.len(),
                crc32fast::hash(&fs::read(&path).unwrap()),
                first.clone(),
            )
        });
        let mut note = [0; 8];
        let _ = lgetxattr(&path, "user.note", &mut note[..]);
        let owner = (
            about.uid(),
            about.gid(),
            about.mode(),
            about.modified().unwrap(),
        );
        found.insert(
            name,
            format!("{:?}", (owner, content, fs::read_link(&path).ok(), note)),
        );
    }
    found
}

#[test]
fn all_kinds_of_files_arrive_as_they_are() {
    let mut pair = Pair::new();
    fs::create_dir_all(pair.path("a/b")).unwrap();
    fs::write(pair.path(OsStr::from_bytes(b"a/gr\xf6\xdfe \n")), "x").unwrap();
    fs::write(pair.path("tool"), "y").unwrap();
    fs::hard_link(pair.path("tool"), pair.path("a/b/same")).unwrap();
    symlink("/etc", pair.path("outside")).unwrap();
    mknodat(CWD, pair.path("pipe"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    File::create(pair.path("holes"))
        .unwrap()
        .write_all_at(b"z", 4 << 20)
        .unwrap();
    // These steps may fail, depending on the user and the file system.
    for name in ["", "tool", "outside"] {
        let _ = lchown(pair.path(name), Some(70), Some(71));
    }
    let _ = setxattr(
        pair.path("tool"),
        "user.note",
        b"hello",
        XattrFlags::empty(),
    );
    for (name, mode) in [("", 0o700), ("tool", 0o4755), ("a", 0o3775)] {
        fs::set_permissions(pair.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    assert_eq!(pair.pass(false), 3);
    let data = pair.mirror.into_data().unwrap();
    assert_eq!(fs::metadata(data.join("tool")).unwrap().nlink(), 2);
    assert!(fs::metadata(data.join("holes")).unwrap().blocks() < 1000);
}

#[test]
fn only_changed_blocks_are_sent_also_if_name_or_time_hide_them() {
    let mut pair = Pair::new();
    let file = File::create(pair.path("log.1")).unwrap();
    file.write_all_at(&vec![1; 1 << 20], 0).unwrap();
    let then = file.metadata().unwrap().modified().unwrap();
    settle();
    assert_eq!(pair.pass(true), 1 << 20);
    let saved = pair.sender.encode(7).unwrap();
    assert!(Sender::decode(&saved, 8).is_none());
    pair.sender = Sender::decode(&saved, 7).unwrap();
    assert_eq!(pair.pass(false), 0);
    fs::rename(pair.path("log.1"), pair.path("log.2")).unwrap();
    file.write_all_at(&vec![0; 1 << 16], 1 << 17).unwrap();
    file.set_modified(then).unwrap();
    assert_eq!(pair.pass(false), 1 << 16);
}

#[test]
fn v3_a_volume_is_unchanged_only_if_all_timestamps_are_old_and_equal() {
    let mut pair = Pair::new();
    fs::create_dir(pair.path("a")).unwrap();
    fs::write(pair.path("a/rows"), "1").unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(pair.path("socket")).unwrap();
    let from = pair.path("");
    let mut activity = || {
        let pass = pair
            .sender
            .pass(&from, true, &mut |changes| pair.mirror.apply(changes));
        pass.unwrap().activity
    };
    assert_ne!(activity(), WriteActivity::Unchanged);
    settle();
    activity();
    assert_eq!(activity(), WriteActivity::Unchanged);
    let file = File::options()
        .write(true)
        .open(from.join("a/rows"))
        .unwrap();
    let then = file.metadata().unwrap().modified().unwrap();
    file.write_all_at(b"2", 0).unwrap();
    file.set_modified(then).unwrap();
    assert_ne!(activity(), WriteActivity::Unchanged);
    // A ctime that is newer than the sync proves nothing, even if it stays the same.
    file.write_all_at(b"3", 0).unwrap();
    for _ in 0..2 {
        let pass = pair.sender.pass(&from, false, &mut |_| Ok(()));
        assert_eq!(pass.unwrap().activity, WriteActivity::Recent);
    }
}

#[test]
fn v3_a_write_through_a_memory_map_is_a_change() {
    const WRITER: &str = "import mmap, sys
file = open(sys.argv[1], 'r+b'); page = mmap.mmap(file.fileno(), 0)
for line in sys.stdin: page[0] += 1; print(flush=True)";
    let mut pair = Pair::new();
    fs::write(pair.path("mapped"), [1; 4096]).unwrap();
    if rustix::fs::statfs(pair.path("")).unwrap().f_type == 0x0102_1994 {
        return eprintln!("skipped: tmpfs does not write-protect pages in a sync");
    }
    let mut writer = Command::new("python3");
    writer.args(["-c", WRITER]).arg(pair.path("mapped"));
    let mut writer = writer
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    for _ in 0..2 {
        writer.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        writer
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        settle();
        let pass = pair.checked_pass(true);
        assert_eq!((pass.sent, pass.activity), (4096, WriteActivity::Settled));
        assert_eq!(pair.checked_pass(true).activity, WriteActivity::Unchanged);
    }
    assert!(writer.wait().unwrap().success());
}

#[test]
fn holes_are_not_read_and_a_new_hole_replaces_data() {
    let bytes_read = || -> u64 {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let mut pair = Pair::new();
    let file = File::create(pair.path("sparse")).unwrap();
    file.write_all_at(&vec![1; 70_000], (8 << 20) - 5).unwrap();
    file.set_len((32 << 20) + 7).unwrap();
    let from = pair.path("");
    let before = bytes_read();
    pair.sender
        .pass(&from, false, &mut |changes| pair.mirror.apply(changes))
        .unwrap();
    let file_system = i128::from(rustix::fs::fstatfs(&file).unwrap().f_type);
    assert!(bytes_read() - before < 1 << 20 || !blocks::RELIABLE_HOLES.contains(&file_system));
    assert_eq!(pair.pass(false), 0);
    file.set_len(0).unwrap();
    file.set_len(32 << 20).unwrap();
    assert_eq!(pair.pass(false), 3 << 16);
}

#[test]
fn a_file_that_is_briefly_out_of_reach_is_found_again() {
    let mut pair = Pair::new();
    fs::create_dir_all(pair.path("a/b")).unwrap();
    fs::write(pair.path("0"), vec![1; 1 << 20]).unwrap();
    fs::write(pair.path("a/b/rows"), "1").unwrap();
    settle();
    pair.pass(true);
    fs::write(pair.path("0"), vec![2; 1 << 20]).unwrap();
    fs::write(pair.path("a/b/rows"), "2").unwrap();
    let [from, here, away] = ["", "a", "away"].map(|name| pair.path(name));
    // The first batch is sent after the scan, while the pass is reading `0`.
    let mut send = |changes| {
        let _ = fs::rename(&here, &away);
        pair.mirror.apply(changes)
    };
    assert_eq!(pair.sender.pass(&from, true, &mut send).unwrap().files, 1);
    fs::rename(away, here).unwrap();
    pair.pass(false);
}

#[test]
fn v3_a_mirror_has_no_token_while_it_changes() {
    let Pair { disk, mirror, .. } = Pair::new();
    let directory = disk.path().join("to");
    mirror.seal(7).unwrap();
    assert_eq!(Mirror::token(&directory), Some(7));
    Mirror::open(&directory, true).unwrap();
    assert_eq!(Mirror::token(&directory), None);
}

#[test]
fn v3_a_mirror_is_unchanged_only_if_no_content_name_or_attribute_differs() {
    let mut pair = Pair::new();
    fs::create_dir(pair.path("a")).unwrap();
    fs::write(pair.path("a/rows"), "1").unwrap();
    symlink("a/rows", pair.path("link")).unwrap();
    pair.pass(false);
    let changes = [
        ("true", true),
        (
            "cat a/rows >copy; cat copy >a/rows; rm copy; touch -d @9 a/rows .",
            false,
        ),
        ("printf 1 >a/rows; touch -d @9 a/rows", true),
        ("printf 2 >a/rows; touch -d @9 a/rows", false),
        ("truncate -s 9 a/rows; touch -d @9 a/rows", false),
        ("chmod 600 a/rows", false),
        ("chmod 700 a", false),
        ("touch -h -d @9 link", false),
        ("mv link other; touch -d @9 .", false),
        ("rm other; touch -d @9 .", false),
    ];
    for (token, (script, is_unchanged)) in (0..).zip(changes) {
        let directory = pair.disk.path().join("to");
        pair.mirror.seal(token).unwrap();
        pair.mirror = Mirror::open(&directory, true).unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(pair.path(""));
        assert!(shell.status().unwrap().success());
        pair.pass(false);
        let found = pair.mirror.token_if_unchanged();
        assert_eq!(found, is_unchanged.then_some(token), "{script}");
    }
}

#[test]
fn a_sender_can_not_write_outside_of_the_mirror() {
    let mut pair = Pair::new();
    fs::write(pair.path("mine"), "x").unwrap();
    let from = pair.path("");
    let outside = from.as_os_str().as_bytes().to_vec();
    let mut apply = |change| pair.mirror.apply(vec![change]);
    apply(Change::Add(
        b"./out".to_vec(),
        FileKind::Symlink(outside.clone()),
    ))
    .unwrap();
    let before = listing(&from);
    for way in [&b"./out/"[..], b"./../../from/", &outside] {
        let path = |name: &[u8]| [way, name].concat();
        let other = attributes::Attributes::basic(&fs::metadata("/").unwrap());
        assert!(apply(Change::Add(path(b"new"), FileKind::Folder)).is_err());
        assert!(apply(Change::Attributes(path(b"mine"), other)).is_err());
        assert!(apply(Change::Remove(path(b"mine"))).is_err());
    }
    assert_eq!(listing(&pair.path("")), before);
}

fn change(kind: u8, one: &Path, other: &Path, number: u64) -> io::Result<()> {
    let open = || {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(one)
    };
    match kind {
        0 | 1 => open()?.write_all_at(&vec![kind; 70_000], number),
        2 => open()?.set_len(number),
        3 => fs::create_dir_all(one),
        4 => fs::rename(one, other),
        5 => fs::hard_link(one, other),
        6 => symlink("none/there", one),
        _ => remove_all(one),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_mirror_follows_any_changes(steps in prop::collection::vec((0..10_u8, 0..5_usize, 0..5_usize, 0..200_000_u64), 0..60)) {
        let mut pair = Pair::new();
        let paths = ["a", "a-b", "a/a", "a-b/c", "a/a/d"].map(|name| pair.path(name));
        for (kind, one, other, number) in steps {
            match kind {
                8.. => drop(pair.pass(false)),
                // Many random changes are impossible in the current tree, so errors are ignored.
                _ => drop(change(kind, &paths[one], &paths[other], number)),
            }
        }
        pair.pass(false);
    }

    #[test]
    fn the_mirror_follows_changes_between_trusted_timestamps(rounds in prop::collection::vec(prop::collection::vec((0..8_u8, 0..5_usize, 0..5_usize, 0..200_000_u64), 0..6), 0..10)) {
        let mut pair = Pair::new();
        let paths = ["a", "a-b", "a/a", "a-b/c", "a/a/d"].map(|name| pair.path(name));
        pair.sender.set_synced(i64::MAX);
        for steps in rounds {
            // Trusting all timestamps is correct if the file system's clock ticks between a pass and a change.
            std::thread::sleep(Duration::from_millis(11));
            for (kind, one, other, number) in steps {
                drop(change(kind, &paths[one], &paths[other], number));
            }
            pair.pass(false);
        }
    }
}
