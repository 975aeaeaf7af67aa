//! Roles and statuses that stay readable when a newer agent adds a value.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::de::{Deserialize, DeserializeOwned, Deserializer};
use serde::ser::{Serialize, Serializer};

/// A variant of the enum `T`, or a word that this version does not know. Every format stores it as a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lenient<T> {
    Known(T),
    Other(String),
}

impl<T> Default for Lenient<T> {
    fn default() -> Self {
        Self::Other(String::new())
    }
}

impl<T: PartialEq> PartialEq<T> for Lenient<T> {
    fn eq(&self, other: &T) -> bool {
        matches!(self, Self::Known(value) if value == other)
    }
}

impl<T: DeserializeOwned> From<&str> for Lenient<T> {
    fn from(word: &str) -> Self {
        let known = T::deserialize(StrDeserializer::<Error>::new(word));
        known.map_or_else(|_| Self::Other(word.to_owned()), Self::Known)
    }
}

impl<T: Serialize> fmt::Display for Lenient<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(value) => value.serialize(f),
            Self::Other(word) => f.pad(word),
        }
    }
}

impl<T: Serialize> Serialize for Lenient<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_string())
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(String::deserialize(deserializer)?.as_str().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Role;

    #[test]
    fn known_and_unknown_words_have_the_bytes_of_a_string() {
        for (word, role) in [
            ("worker", Lenient::Known(Role::Worker)),
            ("witness", Lenient::Other("witness".to_owned())),
            ("", Lenient::default()),
        ] {
            let json = serde_json::to_string(word).unwrap();
            let bytes = postcard::to_vec(word).unwrap();
            assert_eq!(serde_json::from_str::<Lenient<Role>>(&json).unwrap(), role);
            assert_eq!(postcard::from_bytes::<Lenient<Role>>(&bytes).unwrap(), role);
            assert_eq!(serde_json::to_string(&role).unwrap(), json);
            assert_eq!(postcard::to_vec(&role).unwrap(), bytes);
            assert_eq!(role.to_string(), word);
            assert_eq!(role == Role::Worker, word == "worker");
        }
    }
}
