//! Format versions for stored JSON: the files in the data directory, and the state's internal entries.
//!
//! A new field needs no new version. Give it a default (`#[serde(default)]`), because data from older releases lacks
//! it. Older releases ignore the field, and drop it when they rewrite the value. Only a change that they would misread
//! needs a new version, which they refuse to read. A new version may therefore be written only once no older member can
//! rejoin (`plan::upgrade`).

use serde_json::Value;

/// Turns a value of one version into one of the next.
pub type Upgrade = fn(Value) -> Value;

/// The format version that this program writes, and the conversions from all older versions.
#[derive(Clone, Copy, Debug)]
pub struct JsonVersion {
    upgrades: &'static [Upgrade],
}

impl JsonVersion {
    pub const FIRST: Self = Self { upgrades: &[] };

    /// Returns the version that `upgrades` lead to. The first upgrade converts version 1 to version 2, and so on.
    pub const fn after(upgrades: &'static [Upgrade]) -> Self {
        Self { upgrades }
    }

    pub fn number(self) -> u32 {
        u32::try_from(self.upgrades.len()).map_or(u32::MAX, |older| older.saturating_add(1))
    }

    /// Converts a value of version `found` to this version. Returns `None` if `found` is 0 or a newer version.
    pub fn read(self, found: u32, value: Value) -> Option<Value> {
        let done = usize::try_from(found.checked_sub(1)?).ok()?;
        let missing = self.upgrades.get(done..)?;
        Some(missing.iter().fold(value, |value, upgrade| upgrade(value)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_older_value_takes_only_the_upgrades_that_it_lacks() {
        let third = JsonVersion::after(&[
            |name| json!({ "name": name }),
            |mut host| {
                host["port"] = json!(80);
                host
            },
        ]);
        assert_eq!((JsonVersion::FIRST.number(), third.number()), (1, 3));
        let newest = json!({ "name": "a", "port": 80 });
        assert_eq!(third.read(1, json!("a")), Some(newest.clone()));
        assert_eq!(third.read(2, json!({ "name": "a" })), Some(newest.clone()));
        assert_eq!(third.read(3, newest.clone()), Some(newest));
        assert_eq!(third.read(4, json!("a")), None);
        assert_eq!(third.read(0, json!("a")), None);
    }
}
