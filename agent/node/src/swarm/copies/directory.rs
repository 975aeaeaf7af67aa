//! The Swarm's state as one manager keeps it (`/var/lib/docker/swarm`), packed while its engine runs.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::SystemTime;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use walkdir::WalkDir;

/// What the Swarm consists of. The rest names old addresses and tasks.
const PARTS: [&str; 2] = ["certificates", "raft"];
/// The directory with the files of the Raft log.
pub(super) const LOG: &str = "raft/wal-v3-encrypted";

/// When anything in it changed last. An idle Swarm writes nothing.
pub(super) fn changed(swarm: &Path) -> io::Result<Option<SystemTime>> {
    let mut newest = None;
    for entry in PARTS.iter().flat_map(|part| WalkDir::new(swarm.join(part))) {
        let entry = entry?;
        if !entry.file_type().is_dir() {
            newest = newest.max(Some(entry.metadata()?.modified()?));
        }
    }
    Ok(newest)
}

/// Whether a new manager has received neither a snapshot nor log entries. Its first log file then has a header of
/// less than 200 bytes, followed by zeros. The entries that create a Swarm are encrypted, and longer than 1 KB.
pub(super) fn has_empty_log(swarm: &Path) -> io::Result<bool> {
    let first = "0000000000000000-0000000000000000.wal";
    let mut start = [0; 1024];
    fs::File::open(swarm.join(LOG).join(first))?.read_exact(&mut start)?;
    let mut snapshots = fs::read_dir(swarm.join("raft/snap-v3-encrypted"))?;
    Ok(start[512..].iter().all(|byte| *byte == 0) && snapshots.next().is_none())
}

/// A gzipped tar. Files may change while they are read: the Swarm's log tolerates a cut.
pub(super) fn pack(swarm: &Path) -> io::Result<Vec<u8>> {
    let gzip = GzEncoder::new(Vec::new(), Compression::fast());
    let mut tar = tar::Builder::new(gzip);
    for part in PARTS {
        add(&mut tar, swarm, Path::new(part))?;
    }
    tar.into_inner()?.finish()
}

/// Puts a packed state into the directory of an engine that is in no Swarm.
pub(super) fn unpack(packed: &[u8], swarm: &Path) -> io::Result<()> {
    for part in PARTS {
        // What an earlier attempt has left.
        match fs::remove_dir_all(swarm.join(part)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    fs::create_dir_all(swarm)?;
    tar::Archive::new(GzDecoder::new(packed)).unpack(swarm)
}

fn add(tar: &mut tar::Builder<GzEncoder<Vec<u8>>>, swarm: &Path, part: &Path) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(0o700);
    header.set_size(0);
    tar.append_data(&mut header, part, io::empty())?;
    for entry in fs::read_dir(swarm.join(part))? {
        let entry = entry?;
        let name = part.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            add(tar, swarm, &name)?;
        } else if name.extension().is_none_or(|ending| ending != "tmp") {
            let file = fs::File::open(entry.path())?;
            let size = file.metadata()?.len();
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o600);
            header.set_size(size);
            // The engine reserves 64 MB of zeros for a log file, and may cut off the unused ones meanwhile.
            tar.append_data(&mut header, &name, file.chain(io::repeat(0)).take(size))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_empty_only_without_entries_and_snapshots() {
        let swarm = tempfile::tempdir().unwrap();
        assert!(has_empty_log(swarm.path()).is_err());
        let raft = swarm.path().join("raft");
        fs::create_dir_all(raft.join("wal-v3-encrypted")).unwrap();
        fs::create_dir_all(raft.join("snap-v3-encrypted")).unwrap();
        let is_empty_with = |used: usize| {
            let first = raft.join("wal-v3-encrypted/0000000000000000-0000000000000000.wal");
            fs::write(first, [vec![7; used], vec![0; 4096]].concat()).unwrap();
            has_empty_log(swarm.path()).unwrap()
        };
        assert!(is_empty_with(144));
        assert!(!is_empty_with(2000));
        fs::write(raft.join("snap-v3-encrypted/2-2710.snap"), "state").unwrap();
        assert!(!is_empty_with(144));
    }

    #[test]
    fn a_copy_has_the_same_files_without_unfinished_ones_and_without_the_node_s_own_state() {
        let from = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = from.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("certificates/swarm-node.crt", "cert");
        write("raft/wal-v3-encrypted/0.wal", &"x\0".repeat(100_000));
        write("raft/wal-v3-encrypted/1.wal.tmp", "unfinished");
        write("docker-state.json", "an old address");
        assert!(changed(from.path()).unwrap().is_some());
        let packed = pack(from.path()).unwrap();
        assert!(packed.len() < 10_000, "zeros cost nothing");
        fs::create_dir(to.path().join("raft")).unwrap();
        fs::write(to.path().join("raft/old"), "from an earlier attempt").unwrap();
        unpack(&packed, to.path()).unwrap();
        let read = |name: &str| fs::read_to_string(to.path().join(name)).ok();
        assert_eq!(read("certificates/swarm-node.crt").as_deref(), Some("cert"));
        assert_eq!(
            read("raft/wal-v3-encrypted/0.wal").map(|text| text.len()),
            Some(200_000)
        );
        assert_eq!(read("raft/wal-v3-encrypted/1.wal.tmp"), None);
        assert_eq!(read("docker-state.json"), None);
        assert_eq!(read("raft/old"), None);
    }
}
