//! When the cluster may write what the previous release cannot read. Until then, every node can be rolled back to
//! that release, and its nodes can join.

pub mod drain;
pub mod rolling;
pub mod settings;
pub mod spread;

use std::time::Duration;

use swarmer_core::model::{ClusterTime, Member, version_of};
use swarmer_core::state::Record;

pub use semver::Version;
use serde::{Deserialize, Serialize};

use crate::versions::{self, OLDEST_MEMBER, OlderMembers};

pub const READERS: Record<Readers> = Record::new("upgrade/readers");

/// The oldest version that understands everything that this version may write: Raft entries, snapshots, calls
/// between agents and the workers' copy. A change that the previous release must not meet raises it to this version,
/// and is used only if [`Readers::are_all`] allows it.
pub const OLDEST_READER: Version = Version::new(0, 9, 0);
/// The first version whose servers restart a one-off command in Swarm's place.
pub const SUPERVISED_SINCE: Version = Version::new(0, 9, 0);

/// How long a rollback stays possible after the last older member has gone.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// What the cluster has settled on. Without a record, nothing was written that any release cannot read.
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
            oldest: Version::new(0, 0, 0),
            gone: None,
        }
    }
}

impl Readers {
    /// Whether all readers have at least `version`, so that what it brought may be written.
    pub fn are_all(&self, version: &Version) -> bool {
        self.oldest >= *version
    }

    /// Refuses an outdated node, and one that could not read what the others write.
    pub fn admit(&self, member: &Member) -> Result<(), String> {
        let required = self.oldest.clone().max(OLDEST_MEMBER);
        if version_of(member) >= required {
            return Ok(());
        }
        Err(format!(
            "{} runs Swarmer {}, but this cluster admits only version {required} or later: install a newer package on the node, or start it from a newer image",
            member.name, member.version
        ))
    }

    /// What the record becomes as time goes by, or `None` if it stays. It records [`OLDEST_MEMBER`] as soon as no
    /// member is outdated, and a later version that is `wanted` a day after the last older member has gone.
    pub fn next(&self, wanted: &Version, now: ClusterTime, members: &[&Member]) -> Option<Self> {
        let supported = self.finish(&OLDEST_MEMBER, members);
        let supported = supported.unwrap_or_else(|_| self.clone());
        let next = supported.count_down(wanted, now, members);
        (next != *self).then_some(next)
    }

    fn count_down(self, wanted: &Version, now: ClusterTime, members: &[&Member]) -> Self {
        if self.are_all(wanted) {
            return self;
        }
        match self.gone.as_ref().filter(|gone| gone.before == *wanted) {
            _ if self.finish(wanted, members).is_err() => Self { gone: None, ..self },
            Some(gone) if now.since(gone.since) >= DAY => Self::of(wanted),
            Some(_) => self,
            None => Self {
                gone: Some(Gone {
                    before: wanted.clone(),
                    since: now,
                    since_founding: false,
                }),
                ..self
            },
        }
    }

    /// The record that rules out a rollback to a version before `wanted`. It fails while a member is older.
    pub fn finish(&self, wanted: &Version, members: &[&Member]) -> Result<Self, OlderMembers> {
        let versions = members.iter().copied().map(versions::name_and_version);
        OlderMembers::check(wanted, versions)?;
        Ok(if self.are_all(wanted) {
            self.clone()
        } else {
            Self::of(wanted)
        })
    }

    /// Whether admitting only `version` or later would rule out a rollback that an operator may still want. That is
    /// not so for [`OLDEST_MEMBER`], or if all members have had the version since the cluster was founded.
    pub fn would_prevent_rollback(&self, version: &Version) -> bool {
        let gone = self.gone.as_ref();
        let is_founding = gone.is_some_and(|gone| gone.since_founding && gone.before >= *version);
        *version > OLDEST_MEMBER && !is_founding
    }

    /// Whether the upgrade to `version` is finished, or the cluster has never had an older member.
    pub fn is_upgraded_to(&self, version: &Version) -> bool {
        self.are_all(version) || !self.would_prevent_rollback(version)
    }

    fn of(version: &Version) -> Self {
        Self {
            oldest: version.clone(),
            gone: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{KeyFingerprint, MemberStatus, Name, NodeId, Ports, Role};

    use super::*;

    const HOUR: u64 = 60 * 60 * 1000;
    const NEW: Version = Version::new(9, 0, 0);
    const PREVIOUS: &str = "0.8.0";
    const OUTDATED: &str = "0.7.9";

    fn member(name: &str, version: &str) -> Member {
        Member {
            id: NodeId::from_u128(3),
            name: Name::new(name).unwrap(),
            role: Role::Server,
            address: [10, 0, 0, 3].into(),
            ports: Ports::default(),
            key: KeyFingerprint([3; 32]),
            boot: None,
            // An unreachable member counts, because it may return.
            status: MemberStatus::Failed,
            since: ClusterTime(0),
            version: version.into(),
        }
    }

    /// Applies the changes that are due at this hour.
    fn advance(readers: &mut Readers, wanted: &Version, hours: u64, versions: &[&str]) {
        let members: Vec<Member> = versions.iter().map(|runs| member("s", runs)).collect();
        let members: Vec<&Member> = members.iter().collect();
        while let Some(next) = readers.next(wanted, ClusterTime(hours * HOUR), &members) {
            *readers = READERS.decode(&READERS.encode(&next).unwrap()).unwrap();
            assert_eq!(*readers, next);
        }
    }

    #[test]
    fn u1_the_oldest_member_is_recorded_as_soon_as_no_member_is_outdated() {
        let mut readers = Readers::default();
        advance(&mut readers, &OLDEST_MEMBER, 0, &[PREVIOUS, OUTDATED]);
        assert_eq!(readers, Readers::default());
        advance(&mut readers, &OLDEST_MEMBER, 0, &[PREVIOUS, "9.0.0"]);
        assert_eq!(readers, Readers::of(&OLDEST_MEMBER));
        advance(&mut readers, &OLDEST_MEMBER, 1, &[PREVIOUS, OUTDATED]);
        assert_eq!(readers, Readers::of(&OLDEST_MEMBER));
    }

    #[test]
    fn what_is_new_is_written_a_day_after_the_last_older_member_is_gone() {
        let mut readers = Readers::default();
        for (hours, versions, may_write) in [
            (0, &[OUTDATED, PREVIOUS, PREVIOUS][..], false),
            (1, &["9.0.0", PREVIOUS, "9.0.0"], false),
            (2, &["9.0.0", "9.0.0", "9.0.1"], false),
            (25, &["9.0.0", "9.0.0", "9.1.0"], false),
            // After a rollback, the day begins again.
            (26, &["9.0.0", PREVIOUS, "9.0.0"], false),
            (27, &["9.0.0", "9.0.0", "9.0.0"], false),
            (28, &["9.0.0", OUTDATED, "9.0.0"], false),
            (29, &["9.0.0", "9.0.0", "9.0.0"], false),
            (52, &["9.0.0", "9.0.0"], false),
            (53, &["9.0.0", "9.0.0", "9.0.0"], true),
            (54, &["9.0.0", PREVIOUS, "9.0.0"], true),
        ] {
            advance(&mut readers, &NEW, hours, versions);
            assert_eq!(readers.are_all(&NEW), may_write, "after {hours} hours");
        }
    }

    #[test]
    fn an_operator_can_finish_an_upgrade_once_no_older_member_is_left() {
        let new = member("s1", "9.0.0");
        let old = member("s2", PREVIOUS);
        let older = Readers::default().finish(&NEW, &[&new, &old]).unwrap_err();
        assert_eq!(older.members, ["s2 (0.8.0)"]);
        let finished = Readers::default().finish(&NEW, &[&new]).unwrap();
        assert!(finished.are_all(&NEW));
        let again = finished.finish(&OLDEST_MEMBER, &[&new]).unwrap();
        assert_eq!(again, finished, "the record is never lowered");
    }

    #[test]
    fn only_a_new_format_in_an_upgraded_cluster_prevents_a_rollback() {
        let mut readers = Readers::default();
        advance(&mut readers, &NEW, 0, &["9.0.0"]);
        assert!(!readers.would_prevent_rollback(&OLDEST_MEMBER));
        assert!(readers.would_prevent_rollback(&NEW));
        readers.gone.as_mut().unwrap().since_founding = true;
        assert!(!readers.would_prevent_rollback(&NEW));
    }

    #[test]
    fn u1_a_node_joins_unless_it_is_outdated_or_cannot_read_what_is_written() {
        for (readers, version, required) in [
            (Readers::default(), PREVIOUS, None),
            (Readers::default(), OUTDATED, Some("0.8.0")),
            (Readers::default(), "unknown", Some("0.8.0")),
            (Readers::of(&NEW), PREVIOUS, Some("9.0.0")),
            (Readers::of(&NEW), "9.0.1", None),
        ] {
            let refusal = readers.admit(&member("s4", version)).err();
            assert_eq!(refusal.is_some(), required.is_some(), "{version}");
            if let (Some(refusal), Some(required)) = (refusal, required) {
                let expected = format!(
                    "s4 runs Swarmer {version}, but this cluster admits only version {required} "
                );
                assert!(refusal.starts_with(&expected), "{refusal}");
            }
        }
    }
}
