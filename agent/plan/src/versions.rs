//! The one rule for versions: a member runs this release or the previous one. Older members are *outdated*.

use semver::Version;
use swarmer_core::model::{ClusterStatus, Member, MemberStatus, list};
use swarmer_core::state::State;

/// The oldest release that may be a member.
pub const OLDEST_MEMBER: Version = Version::new(0, 8, 0);

pub fn is_outdated(version: &str) -> bool {
    Version::parse(version).is_ok_and(|version| version < OLDEST_MEMBER)
}

/// The members whose versions stand in the way of an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}. {}", self.problem(), self.remedy())]
pub struct OlderMembers {
    pub required: Version,
    /// Each member as `NAME (VERSION)`.
    pub members: Vec<String>,
}

impl OlderMembers {
    /// Fails if one of these members, given by name and version, is older than `required`.
    pub fn check<'m>(
        required: &Version,
        members: impl Iterator<Item = (&'m str, &'m str)>,
    ) -> Result<(), Self> {
        let members: Vec<String> = members
            .filter(|(_, version)| Version::parse(version).is_ok_and(|runs| runs < *required))
            .map(|(name, version)| format!("{name} ({version})"))
            .collect();
        if members.is_empty() {
            return Ok(());
        }
        Err(Self {
            required: required.clone(),
            members,
        })
    }

    pub fn names(&self) -> String {
        list(&Vec::from_iter(self.members.iter().map(String::as_str)))
    }

    pub fn problem(&self) -> String {
        format!(
            "every member needs Swarmer {} or later, but an older version is on {}",
            self.required,
            self.names()
        )
    }

    pub fn remedy(&self) -> String {
        format!(
            "Install version {} or later on each such node, or remove it with `swarmer members remove NODE`.",
            self.required
        )
    }
}

/// Fails if one of these members is outdated.
pub fn check_members<'m>(members: impl Iterator<Item = &'m Member>) -> Result<(), OlderMembers> {
    OlderMembers::check(&OLDEST_MEMBER, members.map(name_and_version))
}

/// Fails while an outdated member runs. It could be given a task or a volume, and lacks their protections.
pub fn check_running(state: &State) -> Result<(), OlderMembers> {
    let members = state.members().map(|member| &**member);
    check_members(members.filter(|member| member.status == MemberStatus::Alive))
}

/// Fails while an outdated server runs. If it leads the Swarm, it cannot record a backup.
pub fn check_running_servers(state: &State) -> Result<(), OlderMembers> {
    let servers = state.servers().map(|member| &**member);
    check_members(servers.filter(|member| member.status == MemberStatus::Alive))
}

/// Fails if a member is outdated, even an unreachable one.
pub fn check_status(status: &ClusterStatus) -> Result<(), OlderMembers> {
    let members = status.members.iter();
    let members = members.map(|member| (member.name.as_str(), member.version.as_str()));
    OlderMembers::check(&OLDEST_MEMBER, members)
}

pub(crate) fn name_and_version(member: &Member) -> (&str, &str) {
    (member.name.as_str(), member.version.as_str())
}
