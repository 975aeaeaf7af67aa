//! Deals with the content that a recovery has lost. The leader removes lost files from the backup repositories, has
//! restic check the remaining backups, and records when a second server has joined.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::{MemberStatus, REGISTRY_SERVICE, Role, Topic};
use swarmer_core::state::State;
use swarmer_core::state::epoch::RECOVERY;
use swarmer_plan::deploys::histories;
use swarmer_plan::facts;
use swarmer_plan::losses::{AFTER_RECOVERY, AfterRecovery, Losses, LossesInput, losses};
use swarmer_plan::volumes::{BACKUP_STATES, VOLUMES};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown};

use crate::registry::Images;
use crate::volumes::{LocalRestic, VolumeError};

const TICK: Duration = Duration::from_secs(30);
/// The pause while work remains that waits for a leader or for another server.
const SOON: Duration = Duration::from_millis(500);

/// Lists what needs an operator's decision. `images` is this server's registry.
pub(crate) async fn list(store: &Store, images: Option<&Images>) -> Result<Losses, VolumeError> {
    store.linearize().await?;
    let images = match images {
        Some(images) => images.lost_images().await,
        None => Some(Vec::new()),
    };
    let state = store.state();
    Ok(losses(LossesInput {
        members: &state.members().map(|member| member.id).collect(),
        progress: AfterRecovery::of(&state).as_ref(),
        volumes: &state.get(VOLUMES)?,
        backups: &state.get(BACKUP_STATES)?,
        histories: &histories(&state).collect(),
        images,
    }))
}

pub(crate) struct LossesLoop {
    restic: LocalRestic,
    images: Option<Images>,
    report: Arc<Report>,
    watch: Watch,
}

impl LossesLoop {
    pub(crate) async fn run(
        restic: LocalRestic,
        images: Option<Images>,
        report: Arc<Report>,
        shutdown: Shutdown,
    ) {
        let this = Self {
            watch: restic.store.watch(vec![Topic::Members]),
            restic,
            images,
            report,
        };
        let looper = Looper::new("checking backups after a recovery", TICK, &shutdown);
        // A check may take long, and the next leader repeats it.
        looper.run_cancellable(this).await;
    }

    async fn change(&self, edit: impl Fn(&mut AfterRecovery)) -> Result<(), VolumeError> {
        let store = &self.restic.store;
        let changed = store.update(AFTER_RECOVERY, |progress| -> Result<(), VolumeError> {
            if let Some(current) = AfterRecovery::of(&store.state()) {
                *progress = current;
                edit(progress);
            }
            Ok(())
        });
        changed.await.map(drop)
    }

    /// Whether another server can store replicas.
    fn has_second_server(&self, state: &State) -> bool {
        state.members().any(|member| {
            let registry = state
                .catalog()
                .service(member.name.as_str(), REGISTRY_SERVICE);
            member.id != self.restic.node
                && (member.role, member.status) == (Role::Server, MemberStatus::Alive)
                && (registry.is_some() || self.images.is_none())
        })
    }

    /// Removes the lost files from their repositories, because restic cannot read a repository that lists them.
    async fn search(&self) -> Result<(), VolumeError> {
        if let Some(images) = &self.images {
            self.restic.store.linearize().await?;
            let Some(files) = images.lost_restic_files().await? else {
                return Ok(());
            };
            let damaged = files.iter().filter(|(_, name)| !name.starts_with("locks/"));
            let damaged: BTreeSet<String> = damaged.map(|(volume, _)| volume.clone()).collect();
            // The volumes are recorded first, so that an interruption cannot skip their check.
            self.change(|progress| progress.unchecked.extend(damaged.clone()))
                .await?;
            for (volume, name) in &files {
                images.remove_restic_file(volume, name).await?;
            }
        }
        self.change(|progress| progress.is_searched = true).await
    }

    /// A volume whose check fails does not delay the others.
    async fn check(&self, images: &Images, volumes: &BTreeSet<String>) -> Result<(), VolumeError> {
        let (_, recovered_at) = RECOVERY.read(&self.restic.store.state())?;
        let mut result = Ok(());
        for volume in volumes {
            images.remove_restic_locks(volume, recovered_at).await?;
            match self.restic.check_after_loss(images, volume).await {
                Ok(()) => {
                    self.change(|progress| _ = progress.unchecked.remove(volume))
                        .await?
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

impl Round for LossesLoop {
    async fn wake(&mut self) {
        self.watch.changed().await;
    }

    async fn round(&mut self) -> RoundResult {
        let state = self.restic.store.state();
        let Some(progress) = AfterRecovery::of(&state) else {
            return Ok(Next::OnTick);
        };
        let is_alone = !progress.has_second_server;
        self.report.set(facts::SINGLE_REPLICA, is_alone);
        let is_joining = is_alone && state.servers().count() > 1;
        if !is_joining && progress.is_searched && progress.unchecked.is_empty() {
            return Ok(Next::OnTick);
        }
        if self.restic.store.contact().leader == Some(self.restic.node) {
            if is_joining && self.has_second_server(&state) {
                self.change(|progress| progress.has_second_server = true)
                    .await?;
            }
            if !progress.is_searched {
                self.search().await?;
            } else if let Some(images) = &self.images {
                self.check(images, &progress.unchecked).await?;
            }
        }
        Ok(Next::After(SOON))
    }
}
