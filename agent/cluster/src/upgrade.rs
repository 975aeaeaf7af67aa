//! Stores the state of rolling upgrades, and applies what `plan::upgrade` decides for clusters of mixed versions:
//! which formats may be written, and which nodes may join.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmer_core::model::{Member, Requester, Topic};
use swarmer_core::state::{Record, RecordError, State};
use swarmer_plan::upgrade::rolling::in_place::IN_PLACE;
use swarmer_plan::upgrade::rolling::{ROLLING_UPGRADE, RollingUpgrade};
use swarmer_plan::upgrade::settings::{SETTINGS, Settings};
use swarmer_plan::upgrade::{OLDEST_READER, READERS, Readers, Version};
use swarmer_plan::versions::{OLDEST_MEMBER, OlderMembers, is_outdated};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

use crate::raft::handle::{Raft, ViewWatch};
use crate::store::{Store, StoreError, Watch};

const TICK: Duration = Duration::from_secs(60);
/// The time that an election gets before an outdated leader is challenged again.
const ELECTION_PAUSE: Duration = Duration::from_secs(5);
/// A challenged leader steps down within this time, and waits longer before it starts an election of its own.
const STEP_DOWN: Duration = Duration::from_millis(300);

#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Older(#[from] OlderMembers),
    #[error("another command changed the state of the upgrade at the same time")]
    Changed,
    #[error(
        "the upgrade to version {0} is not finished; upgrade all nodes, then run `swarmer upgrade finish`, after which you cannot downgrade"
    )]
    Unfinished(Version),
}

struct Readiness {
    store: Arc<Store>,
    raft: Raft,
    members: Watch,
    view: ViewWatch,
    oldest_founder: Option<Version>,
    challenged: Option<Instant>,
}

/// Runs on every server, because the leader may have an older version. Only a founder of the cluster knows the
/// version of the `oldest_founder`.
pub async fn run(
    store: Arc<Store>,
    raft: Raft,
    oldest_founder: Option<Version>,
    shutdown: Shutdown,
) {
    let round = Readiness {
        members: store.watch(vec![Topic::Members]),
        view: raft.watch(),
        store,
        raft,
        oldest_founder,
        challenged: None,
    };
    Looper::new("upgrade", TICK, &shutdown).run(round).await;
}

impl Round for Readiness {
    async fn wake(&mut self) {
        tokio::select! {
            () = self.members.changed() => {}
            () = self.raft.changed(&mut self.view) => {}
        }
    }

    async fn round(&mut self) -> RoundResult {
        let state = self.store.state();
        let (readers, index) = READERS.read_or_default(&state)?;
        if readers.are_all(&OLDEST_MEMBER) && self.challenge_outdated_leader(&state).await {
            return Ok(Next::After(ELECTION_PAUSE));
        }
        let next = readers.next(&OLDEST_READER, state.time(), &members(&state));
        if let Some(mut next) = next.filter(|_| state.cluster().is_some()) {
            if let Some(gone) = &mut next.gone {
                gone.since_founding = self.oldest_founder >= Some(OLDEST_READER) && index == 0;
            }
            let op = READERS.put(Some(&next), Some(index))?;
            self.store.compare_and_set(op).await?;
        }
        Ok(Next::OnTick)
    }
}

impl Readiness {
    /// Starts an election if the leader is outdated, because nobody checks a leader's own writes (U2). Returns whether
    /// it is. Refusing it the votes instead could leave the cluster without a leader, if it has the longest log.
    async fn challenge_outdated_leader(&mut self, state: &State) -> bool {
        let view = self.raft.view();
        let is_member_outdated = |id| {
            state
                .member(id)
                .is_some_and(|row| is_outdated(&row.version))
        };
        let own = self.raft.id();
        let Some(leader) = view.leader.filter(|leader| is_member_outdated(*leader)) else {
            return false;
        };
        let is_due = self
            .challenged
            .is_none_or(|at| at.elapsed() >= ELECTION_PAUSE);
        if is_due && view.voters.contains(&own) && !is_member_outdated(own) {
            tracing::warn!(
                leader = state.name_of(leader),
                "the leader is older than Swarmer {OLDEST_MEMBER}: starting an election"
            );
            self.challenged = Some(clock::now());
            self.raft.start_election().await;
            // While its lease lasts, the leader refuses its vote, and only steps down. The next election can win.
            tokio::time::sleep(clock::scaled(STEP_DOWN)).await;
            if self.raft.view().leader.is_none() {
                self.raft.start_election().await;
            }
        }
        true
    }
}

/// Rules out a downgrade, at an operator's request. Returns the oldest version that the cluster now admits.
pub async fn finish(store: &Store, requester: Requester) -> Result<Readers, UpgradeError> {
    admit_only(store, requester, &OLDEST_READER).await
}

/// Stops admitting nodes that are older than `version`. Fails if a current member is older.
async fn admit_only(
    store: &Store,
    requester: Requester,
    version: &Version,
) -> Result<Readers, UpgradeError> {
    loop {
        store.linearize().await?;
        let state = store.state();
        let (readers, index) = READERS.read_or_default(&state)?;
        let finished = readers.finish(version, &members(&state))?;
        if finished == readers {
            return Ok(finished);
        }
        store
            .write_for(requester, READERS.put(Some(&finished), Some(index))?)
            .await?;
        tracing::info!(oldest = %version, "the upgrade is finished: nodes with older versions can no longer join");
    }
}

/// The one check for an operation that nodes before `version` must not meet. It fails while such a node is a member,
/// even one that was downgraded, and while ceasing to admit such nodes would prevent a rollback.
pub async fn require_finished(
    store: &Store,
    requester: Requester,
    version: &Version,
) -> Result<(), UpgradeError> {
    store.linearize().await?;
    let readers = store.state().get(READERS)?;
    if !readers.is_upgraded_to(version) {
        return Err(UpgradeError::Unfinished(version.clone()));
    }
    admit_only(store, requester, version).await.map(drop)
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
    Ok(store.state().find(SETTINGS)?)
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

/// Refuses an outdated node, and one that could not read the formats that the other nodes write.
pub fn admit(state: &State, member: &Member) -> Result<(), String> {
    let readers = state.get(READERS).map_err(|error| error.to_string())?;
    readers.admit(member)
}

fn members(state: &State) -> Vec<&Member> {
    state.members().map(|member| &**member).collect()
}
