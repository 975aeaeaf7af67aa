//! Storage usage and limits of the replicated state.

use std::fmt;

use serde::{Deserialize, Serialize};
use unit_prefix::{NumberPrefix, Prefix};

/// Formats a number of bytes with decimal units, as Docker does.
pub fn size(bytes: u64) -> String {
    match NumberPrefix::decimal(bytes as f64) {
        NumberPrefix::Standalone(_) | NumberPrefix::Prefixed(Prefix::Kilo, _) => {
            format!("{} kB", bytes.div_ceil(1000))
        }
        NumberPrefix::Prefixed(Prefix::Mega, number) => format!("{number:.0} MB"),
        NumberPrefix::Prefixed(prefix, number) => format!("{number:.1} {prefix}B"),
    }
}

/// A kind of data that clients store in the servers' memory, and that has a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    Keys,
    Sessions,
    /// Service instances. The byte count covers the entire catalog, including nodes and checks.
    Services,
}

impl Resource {
    pub const ALL: [Self; 3] = [Self::Keys, Self::Sessions, Self::Services];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Sessions => "sessions",
            Self::Services => "services",
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl std::str::FromStr for Resource {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|known| known.as_str() == text);
        found.ok_or_else(|| {
            format!("unknown resource {text:?}: limits exist for keys, sessions and services")
        })
    }
}

/// A number of rows, and the minimum memory that they need: their strings and values, plus [`Amount::ROW`] per row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub number: u64,
    pub bytes: u64,
}

impl Amount {
    /// The size of an empty row, in bytes.
    pub const ROW: u64 = 256;

    /// Returns the amount for one row whose strings and values have these lengths.
    pub fn row(lengths: impl IntoIterator<Item = usize>) -> Self {
        let texts: usize = lengths.into_iter().sum();
        Self {
            number: 1,
            bytes: Self::ROW + texts as u64,
        }
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            number: self.number.saturating_add(other.number),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            number: self.number.saturating_sub(other.number),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

/// Prints the number of rows and their size, as in `20 with 3 MiB`.
impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} with {} MiB",
            self.number,
            self.bytes.div_ceil(1 << 20)
        )
    }
}

/// One amount for each resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    pub keys: Amount,
    pub sessions: Amount,
    pub services: Amount,
}

impl Amounts {
    /// The limits of a new cluster.
    pub const LIMITS: Self = Self {
        keys: Amount {
            number: 200_000,
            bytes: 256 << 20,
        },
        sessions: Amount {
            number: 20_000,
            bytes: 32 << 20,
        },
        services: Amount {
            number: 20_000,
            bytes: 64 << 20,
        },
    };

    pub fn of(&self, resource: Resource) -> Amount {
        match resource {
            Resource::Keys => self.keys,
            Resource::Sessions => self.sessions,
            Resource::Services => self.services,
        }
    }

    pub fn set(&mut self, resource: Resource, amount: Amount) {
        *match resource {
            Resource::Keys => &mut self.keys,
            Resource::Sessions => &mut self.sessions,
            Resource::Services => &mut self.services,
        } = amount;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_rounded_instead_of_truncated() {
        for (bytes, text) in [
            (0, "0 kB"),
            (1, "1 kB"),
            (1_999_999, "2 MB"),
            (3 << 20, "3 MB"),
            (1_999_999_999, "2.0 GB"),
            (2_500_000_000_000, "2.5 TB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }
}
