//! The public description of a pinned volume: the JSON of `/v1/swarmer/volumes/` and of the leader's report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::volumes::BACKUP_HEALTH;
use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterStatus, Fact, NodeId, UnixMillis, duration};

use super::backup_state::BackupHealth;
use super::records::{Backup, BlockedCode, Failure, Volume, VolumeJobKind, VolumeRequest, Volumes};
use super::replication::Replication;
/// Reported by servers: the pinned volumes.
pub const VOLUMES_PINNED: Fact<Vec<Summary>> = Fact::sorted_json("volumes_pinned");

/// The fields mean the same as in [`Volume`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    pub name: String,
    /// The owner's name. It is empty until the volume has an owner.
    #[serde(rename = "home")]
    pub owner: String,
    pub node: Option<NodeId>,
    pub since: UnixMillis,
    pub services: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack: Option<String>,
    pub bytes: Option<u64>,
    pub every: u64,
    pub newest: Option<Backup>,
    /// The requested job, or else the running one.
    pub doing: Option<VolumeJobKind>,
    pub failures: BTreeMap<VolumeJobKind, Failure>,
    pub blocked: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_code: Option<BlockedCode>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_rolled_back: bool,
    /// The directory's mark and the counter of its newest backup, while the volume is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_counter: Option<super::BackupCounter>,
    pub misuse: Vec<String>,
    /// Only the API sets this. Status reports have it in a fact of its own: see [`backup_health`].
    #[serde(skip_serializing_if = "is_healthy")]
    pub backup_health: BackupHealth,
    /// The jobs of replication appear only here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
}

fn is_healthy(health: &BackupHealth) -> bool {
    *health == BackupHealth::default()
}

impl Summary {
    pub fn of(name: &str, volume: &Volume) -> Self {
        let owner = volume.owner.as_ref();
        let asked = volume.request.as_ref().map(VolumeRequest::kind);
        let mut failures = volume.failures.clone();
        failures.remove(&VolumeJobKind::Replicate);
        let mut doing = asked.into_iter().chain(volume.job.map(|(kind, _)| kind));
        let without_backup = owner.map(|owner| super::BackupCounter {
            mark: owner.mark,
            number: 0,
        });
        let counter = volume.expected_counter().or(without_backup);
        Self {
            name: name.to_owned(),
            owner: owner.map_or_default(|owner| owner.name.clone()),
            node: owner.map(|owner| owner.node),
            since: volume.since,
            services: volume.services.clone(),
            stack: volume.stack.clone(),
            bytes: volume.bytes,
            every: volume.schedule.every,
            newest: volume.backups.last().cloned(),
            doing: doing.find(|kind| *kind != VolumeJobKind::Replicate),
            failures,
            blocked: volume.blocked.clone(),
            blocked_code: volume.blocked_code.clone(),
            is_rolled_back: volume.is_rolled_back,
            backup_counter: volume.blocked.as_ref().and(counter),
            misuse: volume.misuse.clone(),
            backup_health: BackupHealth::default(),
            replication: None,
        }
    }

    /// Whether the volume is getting a new owner.
    pub fn is_moving(&self) -> bool {
        matches!(
            self.doing,
            Some(VolumeJobKind::Move | VolumeJobKind::Restore)
        )
    }

    /// Whether a scheduled backup is more than an hour late.
    pub fn is_overdue(&self, now: UnixMillis) -> bool {
        let newest = self.newest.as_ref().map_or(self.since, |copy| copy.time);
        self.every > 0 && now - newest > Duration::from_millis(self.every) + Duration::from_hours(1)
    }

    /// Describes in a sentence what is lost if the volume's owner does not return.
    pub fn loss(&self, now: UnixMillis) -> String {
        let name = &self.name;
        match &self.newest {
            Some(copy) => format!(
                "The newest backup of {name} is {} old. `swarmer volume restore {name}` restores it and loses what was written since.",
                duration::age(now - copy.time)
            ),
            None => format!("There is no backup of {name}."),
        }
    }
}

impl Volumes {
    pub fn summaries(&self) -> Vec<Summary> {
        let all = self.volumes.iter();
        all.map(|(name, volume)| Summary {
            replication: self.replication(name),
            ..Summary::of(name, volume)
        })
        .collect()
    }
}

/// Returns `name` and the volumes that are backed up together with it, because they share services with it, directly
/// or through other volumes.
pub fn backup_group(name: &str, all: &[Summary]) -> BTreeSet<String> {
    let services = all.iter().map(|volume| (&volume.name, &volume.services));
    linked(name, &services.collect::<Vec<_>>())
}

/// Like [`backup_group`]. `all` has each volume's name and services.
pub(super) fn linked(name: &str, all: &[(&String, &BTreeSet<String>)]) -> BTreeSet<String> {
    let mut group = BTreeSet::from([name.to_owned()]);
    loop {
        let members = all.iter().filter(|(name, _)| group.contains(*name));
        let services: BTreeSet<&String> = members.flat_map(|(_, services)| *services).collect();
        let mut others = all.iter().filter(|(name, _)| !group.contains(*name));
        match others.find(|(_, own)| own.iter().any(|service| services.contains(service))) {
            Some((linked, _)) => group.insert((*linked).clone()),
            None => return group,
        };
    }
}

/// The pinned volumes.
pub fn pinned(status: &ClusterStatus) -> Vec<Summary> {
    status.fact(VOLUMES_PINNED).unwrap_or_default()
}

/// Replaces the pinned volumes in the servers' reports, which are seconds old, with the recorded ones.
pub fn refresh_pinned(status: &mut ClusterStatus, recorded: &Volumes) {
    let fact = (VOLUMES_PINNED.encode)(&recorded.summaries());
    let members = status.members.iter_mut();
    for reported in members.filter_map(|member| member.report.get_mut(VOLUMES_PINNED.key)) {
        reported.clone_from(&fact);
    }
}

/// The problems of backups, by volume.
pub fn backup_health(status: &ClusterStatus) -> BTreeMap<String, BackupHealth> {
    status.fact(BACKUP_HEALTH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::MemberSummary;

    use super::super::records::Owner;
    use super::*;
    use crate::membership::removal::{Removal, impact};

    #[test]
    fn a_volume_that_was_just_restored_elsewhere_is_not_lost_with_its_old_node() {
        let on = |number: u128| {
            let owner = Owner {
                node: NodeId::from_u128(number),
                name: format!("s{number}"),
                mark: 1,
            };
            let volume = Volume {
                owner: Some(owner),
                ..Volume::default()
            };
            let mut all = Volumes::default();
            all.volumes.insert("db".to_owned(), volume);
            all
        };
        let reported = (VOLUMES_PINNED.encode)(&on(2).summaries());
        let server = |number: u128| MemberSummary {
            id: NodeId::from_u128(number),
            name: format!("s{number}"),
            role: "server".into(),
            report: [(VOLUMES_PINNED.key.to_owned(), reported.clone())].into(),
            ..MemberSummary::default()
        };
        let mut status = ClusterStatus {
            members: vec![server(1), server(2)],
            ..ClusterStatus::default()
        };
        let is_lost = |status: &ClusterStatus, node: &str| {
            let costs = impact(status, node, &[], Removal::IsRemoved).costs;
            costs.iter().any(|cost| cost.contains("Volume db is lost"))
        };
        assert!(is_lost(&status, "s2"));
        refresh_pinned(&mut status, &on(1));
        assert!(!is_lost(&status, "s2") && is_lost(&status, "s1"));
    }

    #[test]
    fn volumes_that_are_linked_through_services_form_one_group() {
        let all = [
            ("a", "db"),
            ("b", "web"),
            ("c", "db web"),
            ("d", "other"),
            ("e", ""),
        ];
        let all = all.map(|(name, services)| Summary {
            name: name.to_owned(),
            services: services.split_whitespace().map(str::to_owned).collect(),
            ..Summary::default()
        });
        assert!(backup_group("a", &all).iter().eq(["a", "b", "c"]));
        assert!(backup_group("e", &all).iter().eq(["e"]));
    }
}
