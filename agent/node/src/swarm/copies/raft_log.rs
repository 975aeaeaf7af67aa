//! Marks the last changes in a restored Raft log of the Swarm as committed.
//!
//! A manager writes its commit index to disk only together with the next change, and Docker's recovery discards the
//! entries after that index. A snapshot would therefore lose the last change before it.
//!
//! The log is etcd's write-ahead log. Its records are protobuf messages that have all their fields, in order. Postcard
//! encodes integers and byte strings as protobuf does, so it can read and write these messages as tuples.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest};

/// The protobuf keys of the integer fields 1, 2 and 3, and of a record's data.
const INTEGER_KEYS: [u8; 3] = [0x08, 0x10, 0x18];
const DATA_KEY: u8 = 0x1a;

/// The types of records.
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CHECKSUM: u64 = 4;

/// The type of an entry that changes the Swarm's objects, and not the members of its Raft group.
const NORMAL_ENTRY: u64 = 0;

/// Commits the last entries of the log in `directory`. A truncated, damaged or unknown log stays unchanged.
pub(super) fn commit_last_entries(directory: &Path) -> io::Result<()> {
    let mut newest = None;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "wal") {
            newest = newest.max(Some(path));
        }
    }
    let Some(path) = newest else { return Ok(()) };
    let Some((end, frame)) = commit_frame(&fs::read(&path)?) else {
        return Ok(());
    };
    let mut file = fs::OpenOptions::new().append(true).open(path)?;
    file.set_len(end as u64)?;
    file.write_all(&frame)
}

/// Returns where the records of `log` end, and the frame that commits its last entry.
fn commit_frame(log: &[u8]) -> Option<(usize, Vec<u8>)> {
    let mut rest = log;
    let mut checksum = 0;
    let mut state = None;
    let mut last_entry = None;
    let mut last_member_change = 0;
    while let Some((header, body)) = rest.split_first_chunk()
        && *header != [0; 8]
    {
        // The header's highest byte describes the padding, which aligns the frames to 8 bytes.
        let length = usize::try_from(u64::from_le_bytes(*header) << 8 >> 8).ok()?;
        let ([kind, recorded], data) = integers(body.get(..length)?)?;
        rest = body.get(length.next_multiple_of(8)..)?;
        if kind == CHECKSUM {
            checksum = recorded;
            continue;
        }
        let (key, data): (u8, &[u8]) = postcard::from_bytes(data).ok()?;
        checksum = extend_checksum(checksum, data);
        if key != DATA_KEY || checksum != recorded {
            return None;
        }
        if kind == STATE {
            state = Some(integers(data)?.0);
        } else if kind == ENTRY {
            let ([entry_type, term, index], _) = integers(data)?;
            last_entry = Some((term, index));
            if entry_type != NORMAL_ENTRY {
                last_member_change = index;
            }
        }
    }
    let [term, vote, commit] = state?;
    let (last_term, last_index) = last_entry?;
    // An uncommitted change of the members might remove the manager whose log this is.
    if last_index <= commit || last_term != term || last_member_change > commit {
        return None;
    }
    let frame = state_frame([term, vote, last_index], checksum)?;
    Some((log.len() - rest.len(), frame))
}

/// Encodes the term, the vote and the commit index. `checksum` is that of the record before.
fn state_frame([term, vote, commit]: [u64; 3], checksum: u64) -> Option<Vec<u8>> {
    let [first, second, third] = INTEGER_KEYS;
    let data = postcard::to_vec(&(first, term, second, vote, third, commit)).ok()?;
    let checksum = extend_checksum(checksum, &data);
    let record = postcard::to_vec(&(first, STATE, second, checksum, DATA_KEY, data)).ok()?;
    let padding = vec![0; record.len().next_multiple_of(8) - record.len()];
    let mut header = (record.len() as u64).to_le_bytes();
    if !padding.is_empty() {
        header[7] = 0x80 | u8::try_from(padding.len()).ok()?;
    }
    Some([&header[..], &record, &padding].concat())
}

/// Returns the first `N` fields of a message, which must be integers, and the rest of it.
fn integers<const N: usize>(mut message: &[u8]) -> Option<([u64; N], &[u8])> {
    let mut values = [0; N];
    for (value, expected) in values.iter_mut().zip(INTEGER_KEYS) {
        let ((key, read), rest) = postcard::take_from_bytes::<(u8, u64)>(message).ok()?;
        (*value, message) = (key == expected).then_some((read, rest))?;
    }
    Some((values, message))
}

/// A record's checksum is the CRC-32C of the data of all records up to it.
fn extend_checksum(checksum: u64, data: &[u8]) -> u64 {
    let state = checksum ^ u64::from(u32::MAX);
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, state);
    digest.update(data);
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log of a new Swarm with one config, written by Docker 20.10, without the zeros that follow it.
    const LOG: &[u8] = include_bytes!("sample.wal");
    /// The offset of the last frame, which commits the config.
    const LAST_FRAME: usize = 8664;
    /// The frame of the first entry, which adds the manager to the Raft group.
    const FIRST_ENTRY: std::ops::Range<usize> = 120..264;

    fn restored(log: &[u8]) -> Vec<u8> {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("0-0.wal"), "an older file").unwrap();
        fs::write(path("1-9.wal"), log).unwrap();
        fs::write(path("1-9.wal.broken"), "left by a repair").unwrap();
        commit_last_entries(directory.path()).unwrap();
        fs::read(path("1-9.wal")).unwrap()
    }

    #[test]
    fn s4_the_last_change_is_committed_as_docker_would_commit_it() {
        assert_eq!(restored(&LOG[..LAST_FRAME]), LOG);
        assert_eq!(restored(&[&LOG[..LAST_FRAME], &[0; 4096]].concat()), LOG);
    }

    #[test]
    fn a_committed_truncated_or_damaged_log_is_unchanged() {
        let mut damaged = LOG[..LAST_FRAME].to_vec();
        damaged[LAST_FRAME - 20] ^= 1;
        let torn = [&LOG[..LAST_FRAME - 64], &[0; 4096]].concat();
        for log in [LOG, &LOG[..LAST_FRAME - 8], &damaged, &torn, &[0xff; 64]] {
            assert_eq!(restored(log), log);
        }
    }

    #[test]
    fn a_change_of_the_members_is_not_committed() {
        let ([_, checksum], _) = integers(&LOG[FIRST_ENTRY][8..]).unwrap();
        let mut log = LOG[..FIRST_ENTRY.end].to_vec();
        log.extend(state_frame([1, 0, 0], checksum).unwrap());
        assert_eq!(commit_frame(&log), None);
    }
}
