//! Compares today's types with the JSON samples in the files `N.samples.txt`, which have what format N added.
//!
//! Each line of such a file is `NAME: JSON`. The samples set every field and enum variant of a released format. They
//! contain no Rust names, so a type may be renamed as long as its serialized form stays the same.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const SAMPLES: &str = concat!(
    include_str!("2.samples.txt"),
    include_str!("3.samples.txt"),
    include_str!("4.samples.txt"),
    include_str!("5.samples.txt"),
    include_str!("6.samples.txt"),
    include_str!("7.samples.txt"),
    include_str!("8.samples.txt"),
);

/// Returns all samples with this name. There must be at least one.
pub(crate) fn samples(name: &str) -> Vec<Value> {
    let prefix = format!("{name}: ");
    let found = SAMPLES
        .lines()
        .filter_map(|line| line.strip_prefix(&prefix));
    let found: Vec<Value> = found
        .map(|json| serde_json::from_str(json).unwrap())
        .collect();
    assert!(!found.is_empty(), "no release has a sample of {name:?}");
    found
}

/// Whether `now` has every field and value of `released`. Objects may have additional fields.
fn contains(now: &Value, released: &Value) -> bool {
    match (now, released) {
        (Value::Object(now), Value::Object(released)) => released
            .iter()
            .all(|(key, value)| now.get(key).is_some_and(|now| contains(now, value))),
        (Value::Array(now), Value::Array(released)) => {
            let mut pairs = now.iter().zip(released);
            now.len() == released.len() && pairs.all(|(now, value)| contains(now, value))
        }
        _ => now == released,
    }
}

/// Fails unless `T` reads each sample and writes it back without losing or changing a field.
pub(crate) fn round_trips<T: Serialize + DeserializeOwned>(name: &str) {
    for sample in samples(name) {
        let parsed: T = serde_json::from_value(sample.clone())
            .unwrap_or_else(|error| panic!("cannot read the released {name} {sample}: {error}"));
        let written = serde_json::to_value(parsed).unwrap();
        assert!(
            contains(&written, &sample),
            "the format of {name:?} has changed. Keep released names with #[serde(rename)].\n\
             released: {sample}\n     now: {written}"
        );
    }
}

/// Fails unless `value` is the released one.
pub(crate) fn is_unchanged(name: &str, value: impl Serialize) {
    let now = serde_json::to_value(value).unwrap();
    assert_eq!([now], *samples(name), "the released {name} has changed");
}
