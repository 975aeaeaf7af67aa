//! Versions of JSON that outlives its writer: files of the data directory, internal entries.
//!
//! A new field needs no new version. Give it a default (`#[serde(default)]`): files of older programs
//! do not have it. Those programs ignore it, and lose it when they write the value again. Only what
//! they would misread needs a new version, which they refuse. So it is written only once no older
//! member may come back (`plan::upgrade`).

use serde_json::Value;

/// Turns a value of one version into one of the next.
pub type Upgrade = fn(Value) -> Value;

/// The version that this program writes, with what it needs to read all older ones.
#[derive(Clone, Copy, Debug)]
pub struct JsonVersion {
    upgrades: &'static [Upgrade],
}

impl JsonVersion {
    pub const FIRST: Self = Self { upgrades: &[] };

    /// The version after these upgrades: the first one turns version 1 into version 2.
    #[must_use]
    pub const fn after(upgrades: &'static [Upgrade]) -> Self {
        Self { upgrades }
    }

    #[must_use]
    pub fn number(self) -> u32 {
        u32::try_from(self.upgrades.len()).map_or(u32::MAX, |older| older.saturating_add(1))
    }

    /// A value of version `found` as one of this version. `None`: there is no such version, or it is a
    /// newer one.
    #[must_use]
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
