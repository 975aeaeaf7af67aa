//! Stores the state of rolling upgrades, and applies what `plan::upgrade` decides for clusters of mixed versions:
//! which formats may be written, and which nodes may join.

use std::sync::Arc;
use std::time::Duration;

use swarmer_core::model::{Member, Requester, Topic};
use swarmer_core::state::{Record, RecordError, State};
use swarmer_plan::upgrade::rolling::in_place::IN_PLACE;
use swarmer_plan::upgrade::rolling::{ROLLING_UPGRADE, RollingUpgrade, UpgradeState};
use swarmer_plan::upgrade::settings::{SETTINGS, Settings};
use swarmer_plan::upgrade::{FORMATS, READERS, Readers, Version};
use swarmer_runtime::task::{Looper, Next, Round, Shutdown};

use crate::store::{Store, StoreError, Watch};

const TICK: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// These members have an older version, and could not read the new formats.
    #[error(
        "cannot finish the upgrade, because nodes with an older version would stop working: first upgrade or remove {}",
        .0.join(", ")
    )]
    Older(Vec<String>),
    #[error("another command changed the state of the upgrade at the same time")]
    Changed,
    #[error(
        "an in-place upgrade is unfinished: resume or abort it with the `swarmer` command of version 0.3.0 or later"
    )]
    InPlaceUnfinished,
    #[error(
        "the upgrade to version {0} is not finished; upgrade all nodes, then run `swarmer upgrade finish`, after which you cannot downgrade"
    )]
    Unfinished(Version),
}

struct Readiness {
    store: Arc<Store>,
    members: Watch,
    oldest_founder: Option<Version>,
}

/// Runs on every server, because the leader may have an older version. Only a founder of the cluster knows the
/// version of the `oldest_founder`.
pub async fn run(store: Arc<Store>, oldest_founder: Option<Version>, shutdown: Shutdown) {
    let members = store.watch(vec![Topic::Members]);
    let round = Readiness {
        store,
        members,
        oldest_founder,
    };
    Looper::new("upgrade", TICK, &shutdown).run(round).await;
}

impl Round for Readiness {
    type Error = UpgradeError;

    async fn wake(&mut self) {
        self.members.changed().await;
    }

    async fn round(&mut self) -> Result<Next, UpgradeError> {
        for (version, record) in FORMATS {
            let state = self.store.state();
            let (readers, index) = record.read_or_default(&state)?;
            let next = readers.next(&version, state.time(), members(&state));
            let Some(mut next) = next.filter(|_| state.cluster().is_some()) else {
                continue;
            };
            if let Some(gone) = &mut next.gone {
                gone.since_founding = self.oldest_founder.as_ref() >= Some(&version) && index == 0;
            }
            if next.are_all(&version) {
                admit_only(&self.store, Requester::Agent, &version).await?;
            }
            self.store
                .compare_and_set(record.put(Some(&next), Some(index))?)
                .await?;
        }
        Ok(Next::OnTick)
    }
}

/// Rules out a downgrade, at an operator's request. Returns the oldest version that the cluster now admits.
pub async fn finish(store: &Store, requester: Requester) -> Result<Readers, UpgradeError> {
    let mut readers = Readers::default();
    for (version, _) in FORMATS {
        readers = admit_only(store, requester, &version).await?;
    }
    Ok(readers)
}

/// Stops admitting nodes that are older than `version`. Fails if a current member is older.
pub async fn admit_only(
    store: &Store,
    requester: Requester,
    version: &Version,
) -> Result<Readers, UpgradeError> {
    loop {
        store.linearize().await?;
        let state = store.state();
        let (readers, index) = READERS.read_or_default(&state)?;
        let finished = readers.finish(version, members(&state));
        let finished = finished.map_err(UpgradeError::Older)?;
        if finished == readers {
            return Ok(finished);
        }
        store
            .write_for(requester, READERS.put(Some(&finished), Some(index))?)
            .await?;
        tracing::info!(oldest = %version, "the upgrade is finished: nodes with older versions can no longer join");
    }
}

/// Fails while the cluster admits nodes that are older than `version`. A cluster that has never had such a node
/// has nothing to roll back to, so it stops admitting them now.
pub async fn require_finished(
    store: &Store,
    requester: Requester,
    version: &Version,
) -> Result<(), UpgradeError> {
    store.linearize().await?;
    let (readers, _) = READERS.read_or_default(&store.state())?;
    if readers.are_all(version) {
        return Ok(());
    }
    for (_, record) in FORMATS {
        if record
            .read_or_default(&store.state())?
            .0
            .was_founded_with(version)
        {
            return admit_only(store, requester, version).await.map(drop);
        }
    }
    Err(UpgradeError::Unfinished(version.clone()))
}

/// The state of the last upgrade in `record`, and the record's index, which is 0 if there is none.
pub async fn roll(
    store: &Store,
    record: Record<RollingUpgrade>,
) -> Result<(Option<RollingUpgrade>, u64), UpgradeError> {
    store.linearize().await?;
    Ok(record.read(&store.state())?)
}

/// Replaces the upgrade's record if it still has this index, and returns the new index.
pub async fn save_rolling_upgrade(
    store: &Store,
    requester: Requester,
    index: u64,
    next: &RollingUpgrade,
) -> Result<u64, UpgradeError> {
    // An older CLI cannot see an in-place upgrade, and would take a second node down.
    let (in_place, _) = IN_PLACE.read(&store.state())?;
    if !next.in_place && in_place.is_some_and(|other| other.state != UpgradeState::Ended) {
        return Err(UpgradeError::InPlaceUnfinished);
    }
    let record = if next.in_place {
        IN_PLACE
    } else {
        ROLLING_UPGRADE
    };
    let value = record.encode(next)?;
    let op = record.put(Some(next), Some(index))?;
    store.write_for(requester, op).await?;
    match store.state().internal(&record.key()) {
        Some((bytes, index)) if *bytes == value => Ok(index),
        _ => Err(UpgradeError::Changed),
    }
}

/// Returns which fields each service had before the last upgrade, without their values.
pub async fn settings(store: &Store) -> Result<Option<Settings>, UpgradeError> {
    store.linearize().await?;
    Ok(SETTINGS.read(&store.state())?.0)
}

/// Replaces the record of the services' fields. Only the command that starts an upgrade calls this.
pub async fn keep_settings(
    store: &Store,
    requester: Requester,
    settings: Settings,
) -> Result<(), UpgradeError> {
    let op = SETTINGS.put(Some(&settings.bounded()), None)?;
    store.write_for(requester, op).await?;
    Ok(())
}

/// Refuses a node whose version could not read the formats that the other nodes write.
pub fn admit(state: &State, member: &Member) -> Result<(), String> {
    let read = READERS.read_or_default(state);
    let (readers, _) = read.map_err(|error| error.to_string())?;
    readers.admit(member)
}

fn members(state: &State) -> impl Iterator<Item = &Member> {
    state.members().map(|member| &**member)
}
