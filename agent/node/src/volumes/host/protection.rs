//! Keeps a placeholder container for each pinned directory on this node, and ends the quarantine of a directory
//! when tasks may use it again.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_plan::volumes::{Directory, DirectoryRequest, Verdict};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, Next, Round, RoundResult};

use super::volume_dir::VolumeDir;
use super::{Host, blocking};
use crate::volumes::error::Result;
use crate::volumes::verdicts;

/// Workers are not notified of an unpin, so they ask this often while they have a placeholder or a quarantine.
const POLL: Duration = Duration::from_secs(3);

pub(super) struct Protection<'a> {
    host: &'a Host,
    store: &'a Store,
    /// The volumes that need a placeholder according to the last verdicts. `None`: there were none yet.
    protected: Option<BTreeSet<String>>,
}

impl<'a> Protection<'a> {
    pub(super) fn new(host: &'a Host, store: &'a Store) -> Self {
        Self {
            host,
            store,
            protected: None,
        }
    }

    /// Returns whether any directory is protected or quarantined.
    async fn reconcile(&mut self) -> Result<bool> {
        let engine = &self.host.engine;
        let root = self.host.root().await?;
        let all = VolumeDir::all(&root);
        if all.is_empty() {
            return Ok(false);
        }
        let directories = blocking(move || Ok(marked_or_quarantined(&all))).await?;
        // `docker volume prune` often follows `docker container prune` at once, so this does not wait for a server.
        let mut restored = Ok(());
        if let Some(protected) = &mut self.protected {
            let is_marked = |directory: &Directory, name: &str| {
                directory.volume == name && directory.mark.is_some()
            };
            protected.retain(|name| {
                directories
                    .iter()
                    .any(|directory| is_marked(directory, name))
            });
            restored = engine.set_placeholders(protected).await;
        }
        let request = DirectoryRequest::Check(directories.clone());
        let verdicts = verdicts::ask(self.store, engine, self.host.node.id, &request).await?;
        let mut protected = BTreeSet::new();
        for (directory, verdict) in directories.iter().zip(verdicts) {
            if verdict == Verdict::Pinned {
                protected.insert(directory.volume.clone());
            }
            if directory.is_quarantined && matches!(verdict, Verdict::Pinned | Verdict::Allowed) {
                self.release(&VolumeDir::new(&root, &directory.volume))
                    .await?;
            }
        }
        let is_busy =
            !protected.is_empty() || directories.iter().any(|directory| directory.is_quarantined);
        if self.protected.replace(protected.clone()).as_ref() != Some(&protected) {
            restored = engine.set_placeholders(&protected).await;
        }
        restored?;
        Ok(is_busy)
    }

    async fn release(&self, directory: &VolumeDir) -> Result {
        if let Some(locked) = self.host.try_lock(directory, random::u64())
            && blocking(move || locked.end_quarantine()).await?
        {
            tracing::info!(
                volume = directory.volume,
                "moved a directory that was set aside back into its volume, because tasks may use it now"
            );
        }
        Ok(())
    }
}

fn marked_or_quarantined(all: &[VolumeDir]) -> Vec<Directory> {
    let directories = all.iter().map(|directory| Directory {
        volume: directory.volume.clone(),
        mark: directory.replica_mark().or_else(|| directory.mark()),
        is_quarantined: directory.quarantined().is_some(),
        ..Directory::default()
    });
    directories
        .filter(|directory| directory.mark.is_some() || directory.is_quarantined)
        .collect()
}

impl Round for Protection<'_> {
    async fn wake(&mut self) {
        self.host.directories_changed.notified().await;
    }

    async fn round(&mut self) -> RoundResult {
        // An engine or a cluster that does not answer is reported elsewhere.
        let is_busy = self.reconcile().await.unwrap_or_else(|error| {
            tracing::debug!("cannot protect the pinned volumes: {}", Chain(&error));
            true
        });
        Ok(if is_busy {
            Next::After(POLL)
        } else {
            Next::OnTick
        })
    }
}
