//! Restores a snapshot that is too large for one Raft entry (safety.md R14).
//!
//! The parts are staged as internal entries, so a restart, a new leader and a Raft snapshot all keep them. Clients see
//! no change before the last command. Only one restore is staged at a time, which limits the memory.

use bytes::Bytes;
use postcard::take_from_bytes;

use super::State;
use super::changes::Changes;
use crate::model::{CodecError, KvEntry, Registration, Saved};

const STAGED: &str = "snapshot-restore/parts/";
/// Holds the ID of the last restore that finished, so that its last command can be repeated.
const FINISHED: &str = "snapshot-restore/finished";

fn prefix_of(id: u64) -> String {
    format!("{STAGED}{id}/")
}

fn key_of(id: u64, number: u64) -> String {
    format!("{}{number:020}", prefix_of(id))
}

impl Saved {
    /// Validates an encoded snapshot, and splits it into parts of about `size` bytes. No KV entry spans two parts.
    pub fn split(encoded: &[u8], size: usize) -> Result<Vec<&[u8]>, CodecError> {
        let (count, mut rest) = take_from_bytes::<usize>(encoded)?;
        let mut parts = Vec::new();
        let mut unsplit = encoded;
        for _ in 0..count {
            (_, rest) = take_from_bytes::<KvEntry>(rest)?;
            let length = unsplit.len() - rest.len();
            if length >= size {
                parts.push(&unsplit[..length]);
                unsplit = rest;
            }
        }
        postcard::from_bytes::<Vec<Registration>>(rest)?;
        parts.extend(unsplit.chunks(size));
        Ok(parts)
    }

    /// Decodes the parts from [`Self::split`], without first copying the KV entries into one buffer.
    fn join(parts: &[Bytes]) -> Option<Self> {
        let mut parts = parts.iter().map(|part| &part[..]);
        let (count, mut rest) = take_from_bytes::<usize>(parts.next()?).ok()?;
        let mut entries = Vec::new();
        for _ in 0..count {
            if rest.is_empty() {
                rest = parts.next()?;
            }
            let (entry, after) = take_from_bytes(rest).ok()?;
            entries.push(entry);
            rest = after;
        }
        let catalog: Vec<&[u8]> = std::iter::once(rest).chain(parts).collect();
        let registrations = postcard::from_bytes(&catalog.concat()).ok()?;
        Some(Self {
            entries,
            registrations,
        })
    }
}

impl State {
    /// The index of the newest staged part, or `None` if no restore is in progress.
    pub fn staged_restore(&self) -> Option<u64> {
        self.internal.under(STAGED).map(|(.., index)| index).max()
    }

    pub(super) fn stage_part(
        &mut self,
        id: u64,
        number: u64,
        bytes: &Bytes,
        changes: &Changes,
    ) -> bool {
        if number == 0 {
            self.internal.take_under(STAGED);
        } else if self.internal.get(&key_of(id, number - 1)).is_none() {
            return false;
        }
        self.internal
            .insert(&key_of(id, number), bytes.clone(), changes.index);
        true
    }

    pub(super) fn finish_restore(&mut self, id: u64, parts: u64, changes: &mut Changes) -> bool {
        let marker = Bytes::from(id.to_string());
        if self.internal.get(FINISHED).map(|(last, _)| last) == Some(&marker) {
            return true;
        }
        let staged = self.internal.take_under(&prefix_of(id));
        if staged.len() as u64 != parts {
            return false;
        }
        let Some(saved) = Saved::join(&staged) else {
            return false;
        };
        self.restore(&saved.entries, saved.registrations, changes);
        self.internal.insert(FINISHED, marker, changes.index);
        true
    }

    pub(super) fn discard_restore(&mut self, index: u64) -> bool {
        let is_abandoned = self.staged_restore() == Some(index);
        if is_abandoned {
            self.internal.take_under(STAGED);
        }
        is_abandoned
    }
}
