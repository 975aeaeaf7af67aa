//! Typed keys for what a node reports about itself. The report stays a map of strings, so that an agent passes on the
//! facts that it cannot read.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The key under which a node reports a `T`, and the format of that value.
pub struct Fact<T> {
    pub key: &'static str,
    /// The text that a node reports while it has no value.
    pub unset: &'static str,
    pub encode: fn(&T) -> String,
    pub decode: fn(&str) -> Option<T>,
}

impl<T> Fact<T> {
    /// Returns `None` if the report lacks this fact, or has a value that this version cannot read.
    pub fn get(&self, report: &BTreeMap<String, String>) -> Option<T> {
        (self.decode)(report.get(self.key)?)
    }
}

impl<T: FromStr + ToString> Fact<T> {
    pub const fn text(key: &'static str) -> Self {
        Self {
            key,
            unset: "",
            encode: T::to_string,
            decode: |text| text.parse().ok(),
        }
    }
}

impl<T: FromStr + ToString> Fact<Vec<T>> {
    /// A list with commas. Readers skip the entries that they cannot parse.
    pub const fn list(key: &'static str) -> Self {
        Self {
            key,
            unset: "",
            encode: |list| Vec::from_iter(list.iter().map(T::to_string)).join(","),
            decode: |text| {
                let entries = text.split(',').filter(|entry| !entry.is_empty());
                Some(entries.filter_map(|entry| entry.parse().ok()).collect())
            },
        }
    }
}

impl<T: Serialize + DeserializeOwned> Fact<T> {
    pub const fn json(key: &'static str) -> Self {
        Self {
            key,
            unset: "",
            encode: |value| serde_json::to_string(value).unwrap_or_default(),
            decode: |text| serde_json::from_str(text).ok(),
        }
    }

    /// JSON whose fields are in alphabetical order, and not in the order of their declaration.
    pub const fn sorted_json(key: &'static str) -> Self {
        Self {
            encode: |value| serde_json::json!(value).to_string(),
            ..Self::json(key)
        }
    }
}
