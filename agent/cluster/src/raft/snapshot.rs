//! Raft's snapshot on disk: one file, replaced by rename, so that there is always a complete one.
//!
//! Layout: magic, version (2 bytes), length of the meta data (4), meta data (postcard), state
//! (postcard), SHA-256 of all before it (32).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use openraft::vote::RaftLeaderId as _;
use parking_lot::Mutex;

use super::format::SnapshotHeader;
use super::types::{LeaderId, LogId, Membership, Peer, SnapshotMeta, StoredMembership};
use swarmer_core::model::{CodecError, Member};
use swarmer_core::state::State;
use swarmer_runtime::disk::{self, DiskError};
use swarmer_runtime::task::Chain;

const MAGIC: &[u8; 8] = b"swarmsnp";
const VERSION: u16 = 1;
const HEAD: usize = 8 + 2 + 4;
const TAIL: usize = 32;
const PRIVATE: u32 = 0o600;

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("{}", Chain(.0))]
    Disk(DiskError),
    #[error("{what} is not a complete snapshot: {why}")]
    Broken { what: String, why: String },
    #[error(
        "{what} is a snapshot of version {found}, but this program supports version {VERSION}: run a newer release of Swarmer"
    )]
    Newer { what: String, found: u16 },
}

impl From<DiskError> for SnapshotError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<SnapshotError> for io::Error {
    fn from(error: SnapshotError) -> Self {
        Self::other(error)
    }
}

pub fn encode(meta: &SnapshotMeta, state: &State) -> Result<Vec<u8>, SnapshotError> {
    let broken = |why| SnapshotError::Broken {
        what: "the state".into(),
        why: CodecError::Encode(why).to_string(),
    };
    let meta = postcard::to_vec(&SnapshotHeader::from(meta.clone())).map_err(broken)?;
    let length = u32::try_from(meta.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::with_capacity(HEAD + meta.len() + 4096);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&meta);
    let mut bytes = postcard::serialize_with_flavor(state, bytes).map_err(broken)?;
    let sum = digest(&SHA256, &bytes);
    bytes.extend_from_slice(sum.as_ref());
    Ok(bytes)
}

/// Builds the metadata of a snapshot that starts a new Raft history, with `me` as the only voter.
pub(super) fn of_single_voter(me: &Member, term: u64, state: &State) -> SnapshotMeta {
    let last = LogId::new(LeaderId::new(term, me.id).to_committed(), state.index());
    let voters = Membership::from(BTreeMap::from([(me.id, Peer::from(me))]));
    SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), voters),
    }
}

/// Writes the first snapshot into an empty Raft directory. An agent that starts on it elects itself.
pub fn write_first(raft_directory: &Path, me: &Member, state: &State) -> Result<(), SnapshotError> {
    let bytes = encode(&of_single_voter(me, 0, state), state)?;
    Snapshots::open(&raft_directory.join("snapshot"))?.write(&bytes, state.index())
}

/// Reads a snapshot's bytes; `what` names them in errors.
pub fn decode(bytes: &[u8], what: &str) -> Result<(SnapshotMeta, State), SnapshotError> {
    let broken = |why: &str| SnapshotError::Broken {
        what: what.into(),
        why: why.into(),
    };
    if bytes.len() < HEAD + TAIL || !bytes.starts_with(MAGIC) {
        return Err(broken("the snapshot header is missing"));
    }
    let found = u16::from_be_bytes([bytes[8], bytes[9]]);
    if found > VERSION {
        return Err(SnapshotError::Newer {
            what: what.into(),
            found,
        });
    }
    let (content, sum) = bytes.split_at(bytes.len() - TAIL);
    if digest(&SHA256, content).as_ref() != sum {
        return Err(broken("its checksum does not match its content"));
    }
    let length = u32::from_be_bytes([bytes[10], bytes[11], bytes[12], bytes[13]]) as usize;
    let body = &content[HEAD..];
    if length > body.len() {
        return Err(broken("it is truncated"));
    }
    let (meta, state) = body.split_at(length);
    let decoded = postcard::from_bytes::<SnapshotHeader>(meta)
        .map_err(CodecError::from)
        .and_then(|meta| State::decode(state).map(|state| (meta.into(), state)));
    decoded.map_err(|error| broken(&error.to_string()))
}

#[derive(Clone, Debug)]
pub struct Snapshots {
    file: PathBuf,
    /// The index of the latest snapshot. This server's own snapshot and one from the leader may be written at the same
    /// time. The later one must win, because Raft deletes the log up to it.
    latest: Arc<Mutex<Option<u64>>>,
}

impl Snapshots {
    /// Opens (or makes) `directory`.
    pub fn open(directory: &Path) -> Result<Self, SnapshotError> {
        disk::make_directory(directory)?;
        Ok(Self {
            file: directory.join("latest.snapshot"),
            latest: Arc::default(),
        })
    }

    /// The latest snapshot's bytes; `None`: there is none yet.
    pub fn read(&self) -> Result<Option<Vec<u8>>, SnapshotError> {
        Ok(disk::read(&self.file)?)
    }

    pub fn name(&self) -> String {
        self.file.display().to_string()
    }

    /// Makes `bytes`, which cover the log up to `index`, the latest snapshot, unless there is a
    /// later one. On disk when it returns.
    pub fn write(&self, bytes: &[u8], index: u64) -> Result<(), SnapshotError> {
        let mut latest = self.latest.lock();
        if latest.is_some_and(|present| present > index) {
            return Ok(());
        }
        disk::reserve::replace(&self.file, bytes, PRIVATE)?;
        *latest = Some(index);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_reads_back_and_any_changed_byte_is_noticed() {
        let bytes = encode(&SnapshotMeta::default(), &State::default()).unwrap();
        assert!(decode(&bytes, "it").is_ok());
        for at in 0..bytes.len() {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert!(decode(&other, "it").is_err(), "byte {at} changed unnoticed");
        }
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length], "it").is_err());
        }
    }

    #[test]
    fn a_newer_version_is_refused_by_name() {
        let mut bytes = encode(&SnapshotMeta::default(), &State::default()).unwrap();
        bytes[9] = 9;
        let error = decode(&bytes, "it").unwrap_err().to_string();
        assert!(error.contains("version 9"), "{error}");
    }

    #[test]
    fn a_snapshot_replaces_the_one_before() {
        let directory = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(directory.path()).unwrap();
        assert!(snapshots.read().unwrap().is_none());
        snapshots.write(b"one", 1).unwrap();
        snapshots.write(b"two", 2).unwrap();
        assert_eq!(snapshots.read().unwrap().unwrap(), b"two");
    }

    #[test]
    fn r3_an_older_snapshot_does_not_replace_a_later_one() {
        let directory = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(directory.path()).unwrap();
        let builder = snapshots.clone();
        snapshots.write(b"installed", 20).unwrap();
        builder.write(b"built meanwhile", 10).unwrap();
        assert_eq!(snapshots.read().unwrap().unwrap(), b"installed");
    }

    #[test]
    fn r3_snapshots_written_at_the_same_time_leave_the_latest_one_complete() {
        let directory = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(directory.path()).unwrap();
        std::thread::scope(|scope| {
            for index in 0..16_u8 {
                let snapshots = snapshots.clone();
                let bytes = vec![index; 100_000 + usize::from(index)];
                scope.spawn(move || snapshots.write(&bytes, u64::from(index)).unwrap());
            }
        });
        let last = snapshots.read().unwrap().unwrap();
        assert_eq!(last, vec![15; 100_015]);
    }
}
