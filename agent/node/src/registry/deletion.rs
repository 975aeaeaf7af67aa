//! Deletes the records of unwanted images in batches, and spares whatever is pushed meanwhile.
//!
//! Every deletion is a check-and-set, and a push ends by renewing its manifests ([`Index::renew`]). So either the
//! deletion fails, or the push writes the deleted record again before it is acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_cluster::store::StoreError;
use swarmer_cluster::upgrade::{UpgradeError, require_finished};
use swarmer_core::model::{InternalChange, Op, Requester};
use swarmer_plan::registry::{ImageSummary, RemovalStep, Unwanted, manifest_key, tag_key};
use swarmer_plan::versions::OLDEST_MEMBER;
use swarmer_runtime::task::clock;

use super::index::Index;

/// The number of images that one Raft entry deletes.
const BATCH: usize = 256;

/// What to remove from each repository.
#[derive(Default)]
pub struct RemovalPlan {
    /// A Raft index from before the repositories were listed. Records that were written later stay.
    pub listed: u64,
    pub unwanted: BTreeMap<String, Unwanted>,
}

/// An image, and the changes that delete it.
type Deletion = (ImageSummary, Vec<InternalChange>);

impl Index {
    /// Deletes what is unwanted in one repository, which was read after the Raft index `listed`.
    pub(super) async fn delete_all(
        &self,
        name: &str,
        unwanted: Unwanted,
        listed: u64,
    ) -> Result<Vec<ImageSummary>, StoreError> {
        let unwanted = BTreeMap::from([(name.to_owned(), unwanted)]);
        let plan = RemovalPlan { listed, unwanted };
        let (step, result) = self.carry_out(&plan, Duration::MAX).await;
        result.map(|()| step.removed)
    }

    /// Deletes batches until the plan is complete, `time_limit` has passed or a write fails. Returns what was done.
    pub(super) async fn carry_out(
        &self,
        plan: &RemovalPlan,
        time_limit: Duration,
    ) -> (RemovalStep, Result<(), StoreError>) {
        let mut step = RemovalStep {
            next: plan.listed,
            ..RemovalStep::default()
        };
        let mut deletions = self.deletions(plan);
        let begun = clock::now();
        let mut done = 0;
        let mut result = Ok(());
        while let Some(batch) = deletions[done..].chunks(BATCH).next() {
            match self.commit(batch).await {
                Ok(true) => {
                    step.removed
                        .extend(batch.iter().map(|(image, _)| image.clone()));
                    done += batch.len();
                    if clock::now() - begun >= time_limit {
                        break;
                    }
                }
                Ok(false) => {
                    deletions = self.deletions(plan);
                    done = 0;
                }
                Err(error) => {
                    result = Err(error);
                    break;
                }
            }
        }
        step.left = deletions.len() - done;
        (step, result)
    }

    /// The part of the plan that is neither done yet, nor overtaken by a push.
    pub(super) fn deletions(&self, plan: &RemovalPlan) -> Vec<Deletion> {
        let mut deletions = Vec::new();
        for (name, unwanted) in &plan.unwanted {
            if *unwanted == Unwanted::default() {
                continue;
            }
            let state = self.store().state();
            let index_of = |key: &str| state.internal(key).map(|(_, index)| index);
            let is_unchanged = |key: String| index_of(&key).is_some_and(|at| at <= plan.listed);
            let repository = Self::repository_in(&state, name).unwrap_or_default();
            let mut unwanted = unwanted.clone();
            unwanted.tags.retain(|tag| is_unchanged(tag_key(name, tag)));
            unwanted
                .manifests
                .retain(|digest| is_unchanged(manifest_key(name, digest)));
            let unwanted = unwanted.without_needed(&repository);
            for (image, manifests) in unwanted.by_image(name, &repository) {
                let mut changes = Vec::new();
                if let Some(tag) = &image.tag {
                    changes.push(self.deletion(&state, name, |name| tag_key(name, tag)));
                }
                for digest in &manifests {
                    changes.push(self.deletion(&state, name, |name| manifest_key(name, digest)));
                }
                deletions.push((image, changes));
            }
        }
        deletions
    }

    /// Returns `false` if a record has changed.
    async fn commit(&self, batch: &[Deletion]) -> Result<bool, StoreError> {
        // An outdated server would exit at a batch.
        let finished = require_finished(self.store(), Requester::Agent, &OLDEST_MEMBER).await;
        finished.map_err(|error| match error {
            UpgradeError::Store(error) => error,
            other => StoreError::Denied(other.to_string()),
        })?;
        let changes = batch.iter().flat_map(|(_, changes)| changes);
        self.apply(Op::InternalBatch(changes.cloned().collect()))
            .await
    }
}

#[cfg(test)]
mod tests {
    use swarmer_cluster::store::test_leader::{Cluster, member};
    use swarmer_core::model::Role;
    use swarmer_plan::registry::{Algorithm, Digest, ManifestRecord, TagRecord};

    use super::*;

    fn digest(byte: u8) -> Digest {
        Digest::new(Algorithm::Sha256, &[byte; 32])
    }

    fn record(parts: &[u8]) -> ManifestRecord {
        let record = r#"{"media_type":"m","size":1,"content":1,"pushed":5,"own_name":true}"#;
        ManifestRecord {
            needs: parts.iter().copied().map(digest).collect(),
            ..serde_json::from_str(record).unwrap()
        }
    }

    async fn push(index: &Index, tag: &str, byte: u8, parts: &[u8]) {
        let tags = vec![(tag.to_owned(), TagRecord::new(digest(byte), 5))];
        index
            .put("app", &digest(byte), &record(parts), tags)
            .await
            .unwrap();
        for part in parts {
            index
                .renew("app", &digest(*part), record(&[]))
                .await
                .unwrap();
        }
        index
            .renew("app", &digest(byte), record(parts))
            .await
            .unwrap();
    }

    /// A repository with the tags 1 to 3, and a plan that removes all of it.
    async fn planned() -> (Index, RemovalPlan) {
        let index = Index::new(Cluster::of(vec![member(1, Role::Server)]).store());
        for byte in 1..=3 {
            push(&index, &byte.to_string(), byte, &[]).await;
        }
        let listed = index.position();
        let unwanted = Unwanted::all(&index.repository("app").unwrap());
        let unwanted = BTreeMap::from([("app".to_owned(), unwanted)]);
        (index, RemovalPlan { listed, unwanted })
    }

    #[tokio::test]
    async fn i3_a_push_during_a_removal_keeps_its_manifests() {
        let (index, plan) = planned().await;
        let outdated = index.deletions(&plan);
        push(&index, "again", 1, &[]).await;
        push(&index, "index", 9, &[2]).await;
        assert!(!index.commit(&outdated).await.unwrap());
        assert!(index.manifest("app", "1").is_some());

        index.carry_out(&plan, Duration::MAX).await.1.unwrap();
        let left = index.repository("app").unwrap();
        assert_eq!(Vec::from_iter(left.tags.into_keys()), ["again", "index"]);
        assert_eq!(
            Vec::from_iter(left.manifests.into_keys()),
            [1, 2, 9].map(digest)
        );
    }

    #[tokio::test]
    async fn u1_no_batch_is_sent_while_a_member_is_outdated() {
        let (index, plan) = planned().await;
        let mut outdated = member(2, Role::Server);
        "0.7.0".clone_into(&mut outdated.version);
        let join = Op::MemberJoin(Box::new(outdated));
        index.store().write(join).await.unwrap();
        let (step, result) = index.carry_out(&plan, Duration::MAX).await;
        assert!(result.unwrap_err().to_string().contains("n2 (0.7.0)"));
        assert_eq!(step.left, 3);
    }

    #[tokio::test]
    async fn i3_a_removal_spares_what_was_written_after_its_listing() {
        let (index, plan) = planned().await;
        push(&index, "3", 4, &[]).await;
        // The index that will need this manifest has not arrived yet.
        index.renew("app", &digest(2), record(&[])).await.unwrap();
        index.carry_out(&plan, Duration::MAX).await.1.unwrap();
        let left = index.repository("app").unwrap();
        assert_eq!(Vec::from_iter(left.tags.into_keys()), ["3"]);
        assert_eq!(
            Vec::from_iter(left.manifests.into_keys()),
            [2, 4].map(digest)
        );
    }

    #[tokio::test]
    async fn a_removal_that_stops_is_finished_by_the_next() {
        let (index, plan) = planned().await;
        let deletions = index.deletions(&plan);
        assert!(index.commit(&deletions[..1]).await.unwrap());
        let (step, _) = index.carry_out(&plan, Duration::ZERO).await;
        assert!(!step.removed.is_empty());
        assert_eq!(step.removed.len() + step.left, 2);
        let (step, _) = index.carry_out(&plan, Duration::MAX).await;
        assert_eq!(step.left, 0);
        assert_eq!(index.repository("app"), None);
    }
}
