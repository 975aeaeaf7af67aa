//! The volume backup job: copies the volumes, as of one moment, to a mirror on a server and from there into
//! the restic repository. Only that counts as a backup, so an interrupted job harms no earlier one (V3).

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use super::Work;
use super::transfer::{Transfer, catch_up};
use crate::volumes::error::Result;
use crate::volumes::link::Link;
use crate::volumes::orders::{ContainerOrder, CopierOrder, FolderOrder, Order, ResticOrder};
use crate::volumes::record;
use swarmer_core::model::{NodeId, duration};
use swarmer_core::plan::volumes::{Backup, Volume, kept};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, clock};

/// Milliseconds: pruning reads all snapshots' folders.
const PRUNE_EVERY: u64 = 3_600_000;
/// The cluster's own repository goes when another has a history as long as this.
const REPLACED_AFTER: u64 = 5 * 24 * 3_600_000;

impl Work {
    pub(super) async fn copy(&mut self, keeper: NodeId) -> Result {
        let before = self.volumes.clone();
        let asked = before.values().any(|volume| volume.wish.is_some());
        let (mut transfers, mut short) = (Vec::new(), false);
        for (name, volume) in &before {
            let (mut home, mut mirror) =
                (self.link_home(name).await?, self.link(keeper, name).await?);
            let first =
                volume.copies.is_empty() || volume.repository.shown != volume.schedule.to.shown;
            short |= self
                .restic::<bool>(&mut mirror, volume, ResticOrder::Open { first })
                .await?;
            if !volume.schedule.before.is_empty() {
                let order =
                    ContainerOrder::Run(volume.services.clone(), volume.schedule.before.clone());
                home.containers::<()>(order).await?;
            }
            transfers.push(Transfer::begin(name, home, mirror).await?);
        }
        catch_up(&mut transfers, false).await?;
        let time = clock::unix_millis();
        let paused = last_pass(&mut transfers).await?;

        let mut made = BTreeMap::new();
        for (transfer, volume) in transfers.iter_mut().zip(before.values()) {
            let token = random::u64();
            transfer.to.copier::<()>(CopierOrder::Seal(token)).await?;
            transfer.from.copier::<()>(CopierOrder::Seal(token)).await?;
            let snapshot = self
                .restic(&mut transfer.to, volume, ResticOrder::Backup(time))
                .await?;
            let copy = Backup {
                time,
                snapshot,
                paused,
                asked,
            };
            made.insert(
                transfer.volume.clone(),
                (copy, transfer.bytes, &volume.schedule.to),
            );
        }
        self.commit(|name, volume| {
            if let Some((copy, bytes, repository)) = made.get(name) {
                if volume.repository.shown != repository.shown {
                    volume.copies.clear();
                }
                volume.repository = (*repository).clone();
                volume.copies.push(copy.clone());
                volume.copies = kept(&volume.copies, short);
                volume.bytes = Some(*bytes);
            }
        })
        .await?;
        for (transfer, volume) in transfers.iter_mut().zip(before.values()) {
            if let Err(error) = self.free_room(transfer, volume, time, short).await {
                tracing::warn!(
                    volume = transfer.volume,
                    "cannot delete old backups: {}",
                    Chain(&error)
                );
            }
        }
        Ok(())
    }

    async fn restic<T: DeserializeOwned>(
        &self,
        keeper: &mut Link,
        volume: &Volume,
        order: ResticOrder,
    ) -> Result<T> {
        let environment = record::environment(&self.context.key, volume, &volume.schedule.to)?;
        keeper.ask(Order::Restic(environment, order)).await
    }

    /// `before`: the volume when this copy began.
    async fn free_room(
        &self,
        transfer: &mut Transfer,
        before: &Volume,
        time: u64,
        short: bool,
    ) -> Result {
        let is_due = |copy: &Backup| copy.time / PRUNE_EVERY != time / PRUNE_EVERY;
        let prune = short || before.copies.last().is_some_and(is_due);
        let oldest = before
            .copies
            .first()
            .filter(|_| before.repository.shown == before.schedule.to.shown);
        let since = oldest.map_or(time, |copy| copy.time);
        let name = &transfer.volume;
        let copies = self
            .volumes
            .get(name)
            .into_iter()
            .flat_map(|now| &now.copies);
        let snapshots = copies.map(|copy| copy.snapshot.clone()).collect();
        self.restic::<()>(
            &mut transfer.to,
            before,
            ResticOrder::Keep {
                snapshots,
                since,
                prune,
            },
        )
        .await?;
        let is_replaced =
            !before.schedule.to.is_own() && time.saturating_sub(since) > REPLACED_AFTER;
        if let (Some(images), true) = (&self.context.images, is_replaced) {
            images.delete_repository_of(name).await?;
        }
        for node in &self.nodes {
            if node.id != transfer.to.node && node.holding(name).mirror {
                self.link(node.id, name)
                    .await?
                    .folder::<()>(FolderOrder::DropMirror)
                    .await?;
            }
        }
        Ok(())
    }
}

/// Returns for how many milliseconds the containers were paused.
async fn last_pass(transfers: &mut [Transfer]) -> Result<u64> {
    let begun = clock::now();
    for transfer in &mut *transfers {
        transfer
            .from
            .containers::<()>(ContainerOrder::Pause)
            .await?;
    }
    for transfer in &mut *transfers {
        transfer.pass(false).await?;
    }
    // A container with several volumes was paused for the first.
    for transfer in transfers.iter_mut().rev() {
        transfer
            .from
            .containers::<()>(ContainerOrder::Resume)
            .await?;
    }
    Ok(duration::millis(begun.elapsed()))
}
