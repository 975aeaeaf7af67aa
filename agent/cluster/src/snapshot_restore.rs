//! Restores a snapshot through Raft. A large one is staged in parts, and takes effect with one small entry (R14).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmer_core::model::{CodecError, Op, Refusal, Reply, Requester, Saved};
use swarmer_plan::versions::OLDEST_MEMBER;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Looper, Next, RoundResult, Shutdown, clock};
use tokio::task::{JoinError, spawn_blocking};

use crate::store::{Store, StoreError};
use crate::upgrade::{UpgradeError, require_finished};

/// A part is no larger than the largest value, so it delays heartbeats no more than a client's write does.
const PART: usize = 512 * 1024;
/// For how long a command is repeated while there is no leader, or its outcome is unknown.
const RETRY_FOR: Duration = Duration::from_secs(60);
/// A restore that stages no part for this long is abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(120);

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("the snapshot's state cannot be read: {0}")]
    Content(#[from] CodecError),
    #[error("cannot restore the snapshot: {0}")]
    Outdated(UpgradeError),
    #[error(
        "the restore was cancelled, because another restore began or it made no progress; check the cluster's keys, and restore the snapshot again if necessary"
    )]
    Cancelled,
    #[error(transparent)]
    Refused(Refusal),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Thread(#[from] JoinError),
}

/// Replaces the clients' data with an encoded [`Saved`], completely or not at all.
pub async fn restore(store: &Store, by: Requester, encoded: Vec<u8>) -> Result<(), RestoreError> {
    if encoded.len() > PART {
        // An outdated server would exit at the commands for parts.
        return match require_finished(store, by, &OLDEST_MEMBER).await {
            Ok(()) => restore_in_parts(store, by, encoded).await,
            Err(UpgradeError::Store(error)) => Err(error.into()),
            Err(error) => Err(RestoreError::Outdated(error)),
        };
    }
    let saved = spawn_blocking(move || postcard::from_bytes::<Saved>(&encoded)).await?;
    let saved = saved.map_err(CodecError::from)?;
    check(store.write_for(by, Op::Restore(Box::new(saved))).await?)
}

async fn restore_in_parts(
    store: &Store,
    by: Requester,
    encoded: Vec<u8>,
) -> Result<(), RestoreError> {
    let encoded = Bytes::from(encoded);
    let split = spawn_blocking(move || -> Result<Vec<Bytes>, CodecError> {
        let parts = Saved::split(&encoded, PART)?.into_iter();
        Ok(parts.map(|part| encoded.slice_ref(part)).collect())
    });
    let split = split.await??;
    let id = random::u64();
    let parts = split.len() as u64;
    for (number, part) in (0..).zip(split) {
        // With a copy, the whole buffer is freed before the last command needs the memory.
        let bytes = Bytes::copy_from_slice(&part);
        write(store, by, Op::RestorePart { id, number, bytes }).await?;
    }
    write(store, by, Op::RestoreFinish { id, parts }).await
}

/// Commits a command that is safe to repeat.
async fn write(store: &Store, by: Requester, op: Op) -> Result<(), RestoreError> {
    let deadline = clock::now() + RETRY_FOR;
    let mut unknown = None;
    while clock::now() < deadline {
        match store.write_for(by, op.clone()).await {
            Err(StoreError::NoLeader) => {}
            Err(error @ StoreError::Unknown(_)) => unknown = Some(error),
            result => return check(result?),
        }
    }
    Err(unknown.unwrap_or(StoreError::NoLeader).into())
}

fn check(reply: Reply) -> Result<(), RestoreError> {
    match reply {
        Reply::Bool(false) => Err(RestoreError::Cancelled),
        Reply::Refused(refusal) => Err(RestoreError::Refused(refusal)),
        _ => Ok(()),
    }
}

/// Discards the parts of a restore whose client or server has gone. Runs on every server.
pub async fn discard_abandoned(store: Arc<Store>, shutdown: Shutdown) {
    let mut seen = None;
    Looper::new("abandoned restores", ABANDONED_AFTER, &shutdown)
        .repeat_cancellable(async move || discard_unchanged(&store, &mut seen).await)
        .await;
}

/// `seen` is the index of the newest staged part in the previous round.
async fn discard_unchanged(store: &Store, seen: &mut Option<u64>) -> RoundResult {
    let staged = store.state().staged_restore();
    let before = std::mem::replace(seen, staged);
    if let Some(index) = staged
        && staged == before
        && store.compare_and_set(Op::RestoreDiscard { index }).await?
    {
        tracing::warn!("discarded the parts of a snapshot whose restore was abandoned");
    }
    Ok(Next::OnTick)
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{KvEntry, Member, Role};

    use super::*;
    use crate::store::test_leader::{Cluster, member};

    fn cluster() -> Arc<Cluster> {
        Cluster::of(vec![member(1, Role::Server)])
    }

    fn snapshot(keys: usize) -> Vec<u8> {
        let value = Bytes::from(vec![0; PART]);
        let entry = |number: usize| KvEntry {
            key: number.to_string(),
            value: value.clone(),
            flags: 0,
            session: None,
            lock_index: 0,
            create_index: 1,
            modify_index: 1,
        };
        let saved = Saved {
            entries: (0..keys).map(entry).collect(),
            registrations: Vec::new(),
        };
        postcard::to_vec(&saved).unwrap()
    }

    #[tokio::test]
    async fn r14_a_restore_is_staged_only_while_no_member_is_outdated() {
        let cluster = cluster();
        let store = cluster.store();
        let by = Requester::Agent;
        let before = cluster.state().index();
        restore(&store, by, snapshot(3)).await.unwrap();
        assert!(cluster.state().index() > before + 3);
        assert_eq!(cluster.state().kv().len(), 3);

        let downgraded = Member {
            version: "0.7.0".to_owned(),
            ..member(1, Role::Server)
        };
        cluster.apply(Op::MemberJoin(Box::new(downgraded)));
        let before = cluster.state().index();
        let refused = restore(&store, by, snapshot(2)).await;
        assert!(matches!(refused, Err(RestoreError::Outdated(_))));
        assert_eq!(cluster.state().index(), before);
    }

    #[tokio::test]
    async fn r14_only_a_restore_without_progress_is_discarded() {
        let cluster = cluster();
        let store = cluster.store();
        let mut seen = None;
        for number in 0..2 {
            let id = 1;
            let bytes = Bytes::new();
            cluster.apply(Op::RestorePart { id, number, bytes });
            discard_unchanged(&store, &mut seen).await.unwrap();
            assert!(cluster.state().staged_restore().is_some());
        }
        discard_unchanged(&store, &mut seen).await.unwrap();
        assert_eq!(cluster.state().staged_restore(), None);
    }
}
