//! Moves and restores volumes. Both give them a new owner, with the data of the previous owner or of a backup.

use super::Work;
use super::move_result::RunningServices;
use super::transfer::{Transfer, catch_up_for_move};
use crate::volumes::error::{Result, refused};
use crate::volumes::link::Link;
use crate::volumes::orders::{ContainerOrder, FolderOrder, Order, ResticOrder};
use crate::volumes::record;
use swarmer_core::model::{MemberStatus, NodeId, duration};
use swarmer_core::plan::volumes::{Home, Kind};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, clock};

/// Sets aside the directories of former owners. If that fails, another job does it when the node is back.
async fn retire(owners: Vec<&mut Link>) {
    for owner in owners {
        let order = FolderOrder::SetAside { moved: true };
        let _ = owner.folder::<Option<String>>(order).await;
    }
}

impl Work {
    /// An `urgent` move evacuates a node. It is not checked, and never moves back.
    pub(super) async fn move_to(&mut self, to: NodeId, urgent: bool) -> Result {
        let mut transfers = Vec::new();
        for (name, volume) in &self.volumes {
            if !volume.is_on(to) {
                let mut home = self.link_home(name).await?;
                self.check_users(&mut home).await?;
                transfers.push(Transfer::begin(name, home, self.link(to, name).await?).await?);
            }
        }
        let Some(first) = transfers.first_mut() else {
            return Ok(());
        };
        let what = format!(
            "volume {} moved from {} to {}",
            self.names(),
            first.from.name,
            first.to.name
        );
        self.pull_images(first).await?;
        if !urgent {
            self.check_new_node(first).await?;
        }
        catch_up_for_move(&mut transfers, urgent).await?;
        let previous = self.volumes.clone();
        let running = match urgent {
            true => RunningServices::new(),
            false => self.running_services().await?,
        };

        let stopped = clock::now();
        self.stop_services(transfers.iter_mut().map(|one| &mut one.from).collect())
            .await?;
        for transfer in &mut transfers {
            transfer.pass(false).await?;
            // Fails if a container was just starting when the folder was taken away.
            transfer.from.folder::<()>(FolderOrder::Hold).await?;
        }
        self.install(&mut transfers).await?;
        let started = self.start_services().await;
        let away = duration::age(duration::millis(stopped.elapsed()));
        let failure = match self.nodes.iter().find(|node| node.id == to) {
            Some(node) if started.is_ok() => self.start_failure(&running, node).await,
            _ => None,
        };
        if let Some(why) = &failure {
            let moved_back = self.move_back(&mut transfers, &previous).await;
            let failed = |error| {
                refused(format!(
                    "{why}. Moving the volume back failed: {}",
                    Chain(&error)
                ))
            };
            if moved_back.map_err(failed)? {
                retire(transfers.iter_mut().map(|one| &mut one.to).collect()).await;
                self.tell(format!("{what}, and back again"), why.clone())
                    .await;
                return Err(refused(format!(
                    "{why}. Nothing was written there, so the volume was moved back"
                )));
            }
        }
        retire(transfers.iter_mut().map(|one| &mut one.from).collect()).await;
        self.tell(what, format!("its services were stopped for {away}"))
            .await;
        failure.map_or(started, |why| {
            Err(refused(format!(
                "{why}. The volume stays there, because it may have been written to or its previous node accepts no tasks. Fix the service, or move the volume again"
            )))
        })
    }

    pub(super) async fn restore(
        &mut self,
        keeper: NodeId,
        to: NodeId,
        time: u64,
        lost: bool,
    ) -> Result {
        // One that the service got later stays as it is.
        self.volumes
            .retain(|_, volume| volume.copies.iter().any(|copy| copy.time == time));
        let mut transfers = Vec::new();
        for (name, volume) in &self.volumes {
            let copy = volume.copies.iter().find(|copy| copy.time == time);
            let snapshot = copy
                .ok_or_else(|| refused("the backup no longer exists"))?
                .snapshot
                .clone();
            let environment = record::environment(&self.context.key, volume, &volume.repository)?;
            let mut from = self.link(keeper, name).await?;
            from.ask::<()>(Order::Restic(environment, ResticOrder::Restore(snapshot)))
                .await?;
            let mut transfer = Transfer::begin(name, from, self.link(to, name).await?).await?;
            transfer.pass(false).await?;
            self.pull_images(&mut transfer).await?;
            transfers.push(transfer);
        }
        let (state, mut homes) = (self.context.store.state(), Vec::new());
        for (name, volume) in &self.volumes {
            let home = volume
                .home
                .as_ref()
                .and_then(|home| state.member(home.node));
            if home.is_some_and(|home| home.status == MemberStatus::Alive) {
                homes.extend(self.link_home(name).await.ok());
            }
        }
        if let Some(home) = homes
            .first()
            .filter(|_| lost && homes.len() == transfers.len())
        {
            let name = &home.name;
            return Err(refused(format!(
                "the restore was cancelled: node {name} is reachable again, and its data stays in use"
            )));
        }
        for home in &mut homes {
            self.check_users(home).await?;
        }
        self.stop_services(homes.iter_mut().collect()).await?;
        self.install(&mut transfers).await?;
        let what = format!(
            "volume {} was restored on {}",
            self.names(),
            state.name_of(to)
        );
        self.tell(what, format!("from the backup of {} UTC", clock::utc(time)))
            .await;
        self.start_services().await
    }

    async fn pull_images(&self, transfer: &mut Transfer) -> Result {
        for service in &self.services {
            let order = ContainerOrder::Pull(service.image.clone());
            transfer.to.containers::<()>(order).await?;
        }
        Ok(())
    }

    /// The home changes when the new one has all on its disk (V2).
    async fn install(&mut self, transfers: &mut [Transfer]) -> Result {
        let mark = random::u64();
        for transfer in &mut *transfers {
            let before = transfer.to.folder(FolderOrder::Install(mark)).await?;
            self.tell_aside(&transfer.volume, &transfer.to.name, before)
                .await;
        }
        self.commit(|name, volume| {
            // A job that goes on after this one must not restore again.
            volume.wish.take_if(|wish| wish.kind() != Kind::Backup);
            if let Some(transfer) = transfers.iter().find(|one| one.volume == name) {
                let (node, name) = (transfer.to.node, transfer.to.name.clone());
                volume.home = Some(Home { node, name, mark });
                volume.bytes = Some(transfer.bytes);
            }
        })
        .await
    }
}
