//! The owner of a repository outside the cluster. Each cluster deletes the snapshots that it does not know, so only
//! one cluster may write to a repository.
//!
//! A claim is a snapshot whose tags name the owner. Claims are only added, and the highest number counts.

use std::fmt;

use swarmer_core::model::{ClusterId, UnixMillis};
use swarmer_core::state::State;
use swarmer_core::state::epoch::{Epoch, epoch_of};

use super::snapshots::Snapshot;

/// The host name and the first tag of a claim.
pub const OWNER_HOST: &str = "swarmer-owner";

/// A recovery or restore keeps the cluster's ID, and begins a new epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    pub cluster: ClusterId,
    pub epoch: Epoch,
}

impl Owner {
    /// The cluster that has this state.
    pub fn of(state: &State) -> Option<Self> {
        let cluster = state.cluster()?.cluster;
        let epoch = epoch_of(state);
        Some(Self { cluster, epoch })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {} in epoch {}", self.cluster, self.epoch.number)
    }
}

/// If two clusters write the same number at once, the order of the owners decides, so both find the same winner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    number: u64,
    pub owner: Owner,
}

impl Claim {
    fn read(snapshot: &Snapshot) -> Option<Self> {
        let mut parts = snapshot.values("epoch").next()?.split('.');
        let mut next = || parts.next()?.parse().ok();
        let number = next()?;
        let time = next()?;
        let id = next()?;
        let owner = Owner {
            cluster: snapshot.value("cluster")?,
            epoch: Epoch {
                number,
                time: UnixMillis(time),
                id,
            },
        };
        let number = snapshot.value("claim")?;
        Some(Self { number, owner })
    }

    /// The claim that counts. Repositories that version 0.2.0 wrote have none.
    pub fn newest(snapshots: &[Snapshot]) -> Option<Self> {
        let claims = snapshots
            .iter()
            .filter(|snapshot| snapshot.hostname == OWNER_HOST);
        claims.filter_map(Self::read).max()
    }

    /// The claim with which `owner` takes the repository over.
    pub fn next(snapshots: &[Snapshot], owner: Owner) -> Self {
        let number = Self::newest(snapshots).map_or(1, |claim| claim.number.saturating_add(1));
        Self { number, owner }
    }

    pub fn tags(&self) -> Vec<String> {
        let Epoch { number, time, id } = self.owner.epoch;
        vec![
            OWNER_HOST.to_owned(),
            format!("claim={}", self.number),
            format!("cluster={}", self.owner.cluster),
            format!("epoch={number}.{time}.{id}"),
        ]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    Owned,
    /// The repository has no owner, or belongs to this cluster as it was before a recovery.
    Claimable,
    /// The repository belongs to another cluster, or to a later recovery or restore of this one.
    Foreign(Owner),
}

/// Decides whether the cluster `me` may write to the repository that has these snapshots.
pub fn ownership(snapshots: &[Snapshot], me: Owner) -> Ownership {
    match Claim::newest(snapshots).map(|claim| claim.owner) {
        Some(owner) if owner == me => Ownership::Owned,
        Some(owner) if owner.cluster != me.cluster || owner.epoch > me.epoch => {
            Ownership::Foreign(owner)
        }
        _ => Ownership::Claimable,
    }
}

#[cfg(test)]
mod tests {
    use super::Ownership::{Claimable, Foreign, Owned};
    use super::*;

    fn owner(cluster: u128, number: u64) -> Owner {
        let time = number * 1000;
        let id = u64::MAX;
        let cluster = ClusterId::from_u128(cluster);
        let epoch = Epoch {
            number,
            time: UnixMillis(time),
            id,
        };
        Owner { cluster, epoch }
    }

    fn snapshot(claim: Claim) -> Snapshot {
        Snapshot {
            hostname: OWNER_HOST.to_owned(),
            tags: claim.tags(),
            ..Snapshot::default()
        }
    }

    #[test]
    fn only_the_last_claimant_or_a_later_epoch_of_it_may_write() {
        let me = owner(1, 1);
        let earlier = owner(1, 0);
        let later = owner(1, 2);
        let other = owner(2, 0);
        for (claimants, expected) in [
            (&[][..], Claimable),
            (&[me], Owned),
            (&[earlier], Claimable),
            (&[earlier, me], Owned),
            (&[me, later], Foreign(later)),
            (&[me, other], Foreign(other)),
            (&[other, later, me], Owned),
        ] {
            let mut snapshots = vec![Snapshot::default()];
            for claimant in claimants {
                snapshots.insert(0, snapshot(Claim::next(&snapshots, *claimant)));
            }
            assert_eq!(ownership(&snapshots, me), expected, "{claimants:?}");
        }
    }

    #[test]
    fn of_two_simultaneous_claims_exactly_one_wins() {
        let clusters = [owner(1, 0), owner(2, 0)];
        let snapshots = clusters.map(|cluster| snapshot(Claim::next(&[], cluster)));
        let found = clusters.map(|cluster| ownership(&snapshots, cluster));
        assert_eq!(found, [Foreign(clusters[1]), Owned]);
    }

    #[test]
    fn a_claim_of_format_1_is_read() {
        let listed = r#"[{"hostname":"swarmer-owner","tags":["swarmer-owner","claim=3",
            "cluster=00000000-0000-0000-0000-000000000001","epoch=2.2000.18446744073709551615"]}]"#;
        let snapshots: Vec<Snapshot> = serde_json::from_str(listed).unwrap();
        assert_eq!(ownership(&snapshots, owner(1, 2)), Owned);
    }
}
