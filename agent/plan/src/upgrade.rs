//! When the cluster may write what an older version of this program can't read. Until then every node
//! can go back to that version, and nodes of it can join.

pub mod drain;
pub mod rolling;
pub mod settings;
pub mod spread;

use std::time::Duration;

use swarmer_core::model::{ClusterTime, Member, version_of};
use swarmer_core::state::{Record, State};

pub use semver::Version;
use serde::{Deserialize, Serialize};

pub const READERS: Record<Readers> = Record::new("upgrade/readers");

/// The oldest version that understands everything that this version may write: Raft entries, snapshots, calls
/// between agents and the workers' copy. A change that older versions must not meet raises it, and is used only
/// if [`Readers::are_all`] allows it. Version 0.5.0 has introduced stored variables, previews and backup retention.
pub const OLDEST_READER: Version = Version::new(0, 5, 0);

/// Each version with new formats, and the record that counts the time until they are enabled. Older servers would
/// reset a count in [`READERS`] that is for a version which they do not know.
pub const FORMATS: [(Version, Record<Readers>); 2] = [
    (Version::new(0, 3, 0), READERS),
    (OLDEST_READER, Record::new("upgrade/readers-0.5.0")),
];

/// After the last older member is gone: so long somebody may still want to go back.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// What the cluster has settled on. Without a record, all versions can read what is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readers {
    /// The oldest version that can read what is written.
    pub oldest: Version,
    /// Since when no member is older than this version.
    pub gone: Option<Gone>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gone {
    pub before: Version,
    pub since: ClusterTime,
    /// The cluster has never had an older member, so it has no upgrade that could be rolled back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub since_founding: bool,
}

impl Default for Readers {
    fn default() -> Self {
        Self {
            oldest: Version::new(0, 1, 0),
            gone: None,
        }
    }
}

impl Readers {
    /// Whether all readers have at least `version`, so that what it brought may be written.
    #[must_use]
    pub fn are_all(&self, version: &Version) -> bool {
        self.oldest >= *version
    }

    /// Refuses a node whose program could not read what the others write.
    pub fn admit(&self, member: &Member) -> Result<(), String> {
        if version_of(member) >= self.oldest {
            return Ok(());
        }
        Err(format!(
            "{} has version {}, but this cluster's storage format needs version {} or later: start the node from a newer image",
            member.name, member.version, self.oldest
        ))
    }

    /// What the record becomes as time goes by; `None`: it stays. `wanted` is from [`FORMATS`].
    #[must_use]
    pub fn next<'m>(
        &self,
        wanted: &Version,
        now: ClusterTime,
        mut members: impl Iterator<Item = &'m Member>,
    ) -> Option<Self> {
        if self.are_all(wanted) {
            return None;
        }
        let gone = self.gone.as_ref().filter(|gone| gone.before == *wanted);
        let next = match gone {
            _ if members.any(|member| version_of(member) < *wanted) => Self {
                gone: None,
                ..self.clone()
            },
            Some(gone) if now.since(gone.since) >= DAY => Self::of(wanted),
            Some(_) => return None,
            None => Self {
                gone: Some(Gone {
                    before: wanted.clone(),
                    since: now,
                    since_founding: false,
                }),
                ..self.clone()
            },
        };
        (next != *self).then_some(next)
    }

    /// The record once nobody wants to go back any more, or the names of the members that could not
    /// read what is written then.
    pub fn finish<'m>(
        &self,
        wanted: &Version,
        members: impl Iterator<Item = &'m Member>,
    ) -> Result<Self, Vec<String>> {
        let older: Vec<String> = members
            .filter(|member| version_of(member) < *wanted)
            .map(|member| format!("{} ({})", member.name, member.version))
            .collect();
        if !older.is_empty() {
            Err(older)
        } else if self.are_all(wanted) {
            Ok(self.clone())
        } else {
            Ok(Self::of(wanted))
        }
    }

    /// Whether all members have had at least `version` since the cluster was founded.
    #[must_use]
    pub fn was_founded_with(&self, version: &Version) -> bool {
        let gone = self.gone.as_ref();
        gone.is_some_and(|gone| gone.since_founding && gone.before >= *version)
    }

    fn of(version: &Version) -> Self {
        Self {
            oldest: version.clone(),
            gone: None,
        }
    }
}

/// Whether every server would list the labels `swarmer.api` for a worker.
#[must_use]
pub fn can_list_api_labels(state: &State) -> bool {
    state
        .servers()
        .all(|member| version_of(member) >= Version::new(0, 7, 0))
}

/// Whether every server would end the wait for a container that stops slowly (V5).
#[must_use]
pub fn can_await_stops(state: &State) -> bool {
    state
        .servers()
        .all(|member| version_of(member) >= Version::new(0, 5, 0))
}

/// Whether this member answers the question of which containers still run.
#[must_use]
pub fn confirms_containers(member: &Member) -> bool {
    version_of(member) >= Version::new(0, 4, 0)
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{KeyFingerprint, MemberStatus, Name, NodeId, Ports, Role};

    use super::*;

    const HOUR: u64 = 60 * 60 * 1000;
    const NEW: Version = Version::new(0, 3, 0);

    fn member(name: &str, version: &str) -> Member {
        Member {
            id: NodeId::from_u128(3),
            name: Name::new(name).unwrap(),
            role: Role::Server,
            address: [10, 0, 0, 3].into(),
            ports: Ports::default(),
            key: KeyFingerprint([3; 32]),
            boot: None,
            // A silent one may come back.
            status: MemberStatus::Failed,
            since: ClusterTime(0),
            version: version.into(),
        }
    }

    #[test]
    fn what_is_new_is_written_a_day_after_the_last_older_member_is_gone() {
        let mut readers = Readers::default();
        for (hours, versions, may_write) in [
            (0, &["0.1.0", "0.2.0", "0.2.0"][..], false),
            (1, &["0.3.0", "0.2.0", "0.3.0"], false),
            (2, &["0.3.0", "0.3.0", "0.3.1"], false),
            (25, &["0.3.0", "0.3.0", "0.4.0"], false),
            // Somebody went back: the day begins again.
            (26, &["0.3.0", "0.2.0", "0.3.0"], false),
            (27, &["0.3.0", "0.3.0", "0.3.0"], false),
            (50, &["0.3.0", "0.3.0"], false),
            (51, &["0.3.0", "0.3.0", "0.3.0"], true),
            // For good.
            (52, &["0.3.0", "0.2.0", "0.3.0"], true),
        ] {
            let members: Vec<Member> = versions.iter().map(|at| member("s", at)).collect();
            let now = ClusterTime(hours * HOUR);
            while let Some(next) = readers.next(&NEW, now, members.iter()) {
                readers = READERS.decode(&READERS.encode(&next).unwrap()).unwrap();
                assert_eq!(readers, next);
            }
            assert_eq!(readers.are_all(&NEW), may_write, "after {hours} hours");
        }
    }

    #[test]
    fn an_operator_can_finish_an_upgrade_once_no_older_member_is_left() {
        let members = [member("s1", "0.3.0"), member("s2", "0.2.0")];
        let older = Readers::default().finish(&NEW, members.iter()).unwrap_err();
        assert_eq!(older, ["s2 (0.2.0)"]);
        let finished = Readers::default()
            .finish(&NEW, members[..1].iter())
            .unwrap();
        assert!(finished.are_all(&NEW));
        // A program that writes nothing new changes nothing.
        let oldest = Version::new(0, 1, 0);
        let same = Readers::default().finish(&oldest, members.iter()).unwrap();
        assert_eq!(same, Readers::default());
    }

    #[test]
    fn an_older_image_joins_if_it_can_read_what_is_written() {
        let old = member("s4", "0.2.0");
        assert_eq!(Readers::default().admit(&old), Ok(()));
        let why = Readers::of(&NEW).admit(&old).unwrap_err();
        assert!(
            why.contains("0.2.0") && why.contains("needs version 0.3.0 or later"),
            "{why}"
        );
        for version in ["0.3.0", "0.3.1", "1.0.0"] {
            assert_eq!(Readers::of(&NEW).admit(&member("s4", version)), Ok(()));
        }
        assert!(Readers::of(&NEW).admit(&member("s4", "unknown")).is_err());
    }
}
