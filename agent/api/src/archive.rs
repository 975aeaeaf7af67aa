//! The files of `swarmer snapshot save`: in Consul's format (gzip, tar, `meta.json`, `state.bin`,
//! `SHA256SUMS`; <https://developer.hashicorp.com/consul/api-docs/snapshot>), but with our own
//! `state.bin`.

use std::io::Read as _;

use aws_lc_rs::digest::{SHA256, digest};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use swarmer_core::model::{CodecError, Saved};

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";
/// Consul knows 1 only. With another version its `snapshot restore` refuses the file instead of
/// applying a state that it can't read, while `snapshot save` does not mind.
const FORMAT: u32 = 2;
const MAGIC: &[u8] = b"swarmer-state 1\n";
/// The largest unpacked archive. A larger state could not be sent to a new server either.
const MAX: u64 = 4 * 1024 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("the snapshot cannot be unpacked: {0}")]
    Unpack(#[from] std::io::Error),
    #[error("the snapshot archive has a missing or unexpected file: {0}")]
    Parts(&'static str),
    #[error("the snapshot is damaged: the checksum of {0} does not match")]
    Checksum(&'static str),
    #[error("the snapshot's state was not written by this version of swarmer")]
    Foreign,
    #[error("the snapshot's state cannot be read: {0}")]
    Content(#[from] CodecError),
}

/// What `meta.json` says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Meta {
    pub version: u32,
    #[serde(rename = "ID")]
    pub id: String,
    pub index: u64,
    pub term: u64,
    /// Length of `state.bin`.
    pub size: u64,
}

pub fn pack(saved: &Saved, index: u64, term: u64) -> Result<Vec<u8>, ArchiveError> {
    let state = postcard::serialize_with_flavor(saved, MAGIC.to_vec()).map_err(CodecError::from)?;
    let meta = Meta {
        version: FORMAT,
        id: format!("{term}-{index}"),
        index,
        term,
        size: state.len() as u64,
    };
    let meta = serde_json::to_vec_pretty(&meta).map_err(std::io::Error::other)?;
    let sums = format!("{}  {META}\n{}  {STATE}\n", sum(&meta), sum(&state));
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, bytes) in [
        (META, &meta[..]),
        (STATE, &state[..]),
        (SUMS, sums.as_bytes()),
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        tar.append_data(&mut header, name, bytes)?;
    }
    Ok(tar.into_inner()?.finish()?)
}

pub fn unpack(archive: &[u8]) -> Result<(Meta, Saved), ArchiveError> {
    let (meta, encoded) = unpack_encoded(archive)?;
    let saved = postcard::from_bytes(&encoded).map_err(CodecError::from)?;
    Ok((meta, saved))
}

/// Verifies the checksums, and returns the [`Saved`] without decoding it.
pub fn unpack_encoded(archive: &[u8]) -> Result<(Meta, Vec<u8>), ArchiveError> {
    let mut parts: [(&'static str, Option<Vec<u8>>); 3] =
        [(META, None), (STATE, None), (SUMS, None)];
    let mut tar = tar::Archive::new(GzDecoder::new(archive).take(MAX));
    for entry in tar.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.to_string_lossy().into_owned();
        let part = parts
            .iter_mut()
            .find(|(known, bytes)| *known == name && bytes.is_none());
        let (_, place) = part.ok_or(ArchiveError::Parts("an unknown or duplicate entry"))?;
        let mut bytes = Vec::new();
        // Growing the buffer in steps would need more memory. If the size is wrong, reading finds that out.
        let _ = bytes.try_reserve_exact(usize::try_from(entry.size()).unwrap_or(0));
        entry.read_to_end(&mut bytes)?;
        *place = Some(bytes);
    }
    let [(_, meta), (_, state), (_, sums)] = parts;
    let meta = meta.ok_or(ArchiveError::Parts(META))?;
    let mut state = state.ok_or(ArchiveError::Parts(STATE))?;
    let sums = String::from_utf8(sums.ok_or(ArchiveError::Parts(SUMS))?)
        .map_err(|_| ArchiveError::Checksum(SUMS))?;
    for (name, bytes) in [(META, &meta), (STATE, &state)] {
        let line = format!("{}  {name}", sum(bytes));
        if !sums.lines().any(|found| found == line) {
            return Err(ArchiveError::Checksum(name));
        }
    }
    let meta = serde_json::from_slice(&meta).map_err(|_| ArchiveError::Foreign)?;
    if !state.starts_with(MAGIC) {
        return Err(ArchiveError::Foreign);
    }
    state.drain(..MAGIC.len());
    Ok((meta, state))
}

fn sum(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_core::model::KvEntry;

    fn saved() -> Saved {
        let entry = KvEntry {
            key: "a/b".into(),
            value: bytes::Bytes::from_static(b"value"),
            flags: u64::MAX,
            session: None,
            lock_index: 0,
            create_index: 3,
            modify_index: 4,
        };
        Saved {
            entries: vec![entry],
            registrations: Vec::new(),
        }
    }

    #[test]
    fn a_snapshot_unpacks_to_what_was_packed() {
        let archive = pack(&saved(), 7, 2).unwrap();
        let (meta, found) = unpack(&archive).unwrap();
        assert_eq!((meta.index, meta.term, found), (7, 2, saved()));
    }

    #[test]
    fn a_damaged_or_foreign_snapshot_is_refused() {
        let archive = pack(&saved(), 7, 2).unwrap();
        for at in 20..archive.len() {
            let mut damaged = archive.clone();
            damaged[at] ^= 0x10;
            // The last bytes are gzip's own checksum and tar's padding.
            if let Ok((meta, found)) = unpack(&damaged) {
                assert_eq!((meta.index, found), (7, saved()), "byte {at}");
            }
        }
        assert!(unpack(&archive[..archive.len() / 2]).is_err());
        assert!(unpack(b"not a snapshot").is_err());
    }
}
