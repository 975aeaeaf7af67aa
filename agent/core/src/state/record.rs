//! Typed records: versioned JSON values in the internal entries of the state.

use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::State;
use crate::model::{JsonVersion, Op};

/// The format version of all records. A record type whose format changes will need a version of its own.
const VERSION: JsonVersion = JsonVersion::FIRST;

/// The key of an internal entry that holds a `T`, or the key prefix of several such entries.
pub struct Record<T> {
    prefix: &'static str,
    name: String,
    value: PhantomData<fn() -> T>,
}

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("cannot read the internal entry {key}")]
    Malformed {
        key: &'static str,
        #[source]
        cause: serde_json::Error,
    },
    #[error(
        "the internal entry {key} has format version {found}, but this agent only supports version {known}: upgrade the agent"
    )]
    Newer {
        key: &'static str,
        found: u32,
        known: u32,
    },
}

#[derive(Serialize)]
struct Versioned<T> {
    v: u32,
    #[serde(flatten)]
    body: T,
}

#[derive(Deserialize)]
struct OnlyVersion {
    v: u32,
}

impl<T> Record<T> {
    pub const fn new(prefix: &'static str) -> Self {
        Self {
            prefix,
            name: String::new(),
            value: PhantomData,
        }
    }

    /// The record with this name under the prefix.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        let name = name.to_owned();
        Self { name, ..self }
    }

    pub fn key(&self) -> String {
        format!("{}{}", self.prefix, self.name)
    }

    /// Returns the index of the record's last change without decoding it, or 0 if the record is absent.
    pub fn index(&self, state: &State) -> u64 {
        state.internal(&self.key()).map_or(0, |(_, index)| index)
    }
}

impl<T: Serialize> Record<T> {
    pub fn encode(&self, body: &T) -> Result<Bytes, RecordError> {
        let key = self.prefix;
        let v = VERSION.number();
        serde_json::to_vec(&Versioned { v, body })
            .map(Bytes::from)
            .map_err(|cause| RecordError::Malformed { key, cause })
    }

    /// The operation that stores `value`, or deletes the record for `None`. With `expect` it is a
    /// compare-and-set, which only succeeds if the record still has that index (0: absent).
    pub fn put(&self, value: Option<&T>, expect: Option<u64>) -> Result<Op, RecordError> {
        let value = value.map(|value| self.encode(value)).transpose()?;
        let key = self.key();
        Ok(Op::InternalPut { key, value, expect })
    }
}

impl<T: DeserializeOwned> Record<T> {
    pub fn decode(&self, bytes: &[u8]) -> Result<T, RecordError> {
        decode_as(VERSION, self.prefix, bytes)
    }

    /// Returns the value and its index for a compare-and-set. The index is 0 if the record is absent.
    pub fn read(&self, state: &State) -> Result<(Option<T>, u64), RecordError> {
        match state.internal(&self.key()) {
            Some((bytes, index)) => Ok((Some(self.decode(bytes)?), index)),
            None => Ok((None, 0)),
        }
    }

    pub fn read_or_default(&self, state: &State) -> Result<(T, u64), RecordError>
    where
        T: Default,
    {
        let (value, index) = self.read(state)?;
        Ok((value.unwrap_or_default(), index))
    }

    /// The name, the encoded value and the index of each record under the prefix.
    pub fn entries(self, state: &State) -> impl Iterator<Item = (&str, &Bytes, u64)> {
        let entries = state.internal_under(self.prefix);
        let skip = self.prefix.len();
        entries.map(move |(key, bytes, index)| (&key[skip..], bytes, index))
    }
}

impl State {
    /// Reads a record. An absent record reads as its default.
    pub fn get<T: DeserializeOwned + Default>(&self, record: Record<T>) -> Result<T, RecordError> {
        self.find(record).map(Option::unwrap_or_default)
    }

    /// Reads a record that may be absent.
    pub fn find<T: DeserializeOwned>(&self, record: Record<T>) -> Result<Option<T>, RecordError> {
        Ok(record.read(self)?.0)
    }
}

fn decode_as<T: DeserializeOwned>(
    version: JsonVersion,
    key: &'static str,
    bytes: &[u8],
) -> Result<T, RecordError> {
    let malformed = |cause| RecordError::Malformed { key, cause };
    let found = serde_json::from_slice::<OnlyVersion>(bytes)
        .map_err(malformed)?
        .v;
    // Parse the current version directly. Loops read large records every few seconds, and only a conversion needs the
    // expensive `Value` tree.
    if found == version.number() {
        return serde_json::from_slice(bytes).map_err(malformed);
    }
    let entry: Value = serde_json::from_slice(bytes).map_err(malformed)?;
    let entry = version.read(found, entry).ok_or(RecordError::Newer {
        key,
        found,
        known: version.number(),
    })?;
    serde_json::from_value(entry).map_err(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_entry_is_upgraded() {
        let second = JsonVersion::after(&[|mut entry| {
            entry["cluster"] = entry["swarm"].take();
            entry
        }]);
        let read = decode_as::<Value>(second, "swarm/cluster", br#"{"v":1,"swarm":"s"}"#).unwrap();
        assert_eq!(read["cluster"], "s");
    }

    #[test]
    fn a_named_record_is_put_under_its_prefix_with_its_version() {
        let record = Record::<Value>::new("deploys/").named("shop");
        let op = record.put(Some(&serde_json::json!({ "a": 1 })), Some(7));
        let expected = Op::InternalPut {
            key: "deploys/shop".to_owned(),
            value: Some(r#"{"v":1,"a":1}"#.into()),
            expect: Some(7),
        };
        assert_eq!(op.unwrap(), expected);
    }
}
