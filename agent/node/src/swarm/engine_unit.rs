//! What `docker.service` asks this server's agent for: before the engine starts, whether its Swarm state
//! is the newest ([`EngineUnit::starting`]); and before it stops, that another engine leads the Swarm.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Store;
use swarmer_core::model::{Member, NodeId};
use swarmer_plan::swarm::{EngineInfo, Records, STOPPING, Stopping, must_hand_over};
use swarmer_runtime::disk::DataDir;

use super::WorkError;
use super::engine_start::managed_swarm;
use crate::docker::{Engine, NodeChange};

/// The engine's stop must not wait longer for this.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);
const POLL: Duration = Duration::from_millis(50);

pub struct EngineUnit {
    pub node: NodeId,
    pub store: Arc<Store>,
    pub disk: DataDir,
    pub engine: Arc<dyn Engine>,
}

impl EngineUnit {
    /// Errors are only logged: the engine stops in any case.
    pub async fn stopping(&self) {
        let why = match tokio::time::timeout(STOP_TIMEOUT, self.hand_over()).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {} s", STOP_TIMEOUT.as_secs()),
        };
        tracing::warn!("cannot hand over the Swarm's leadership before Docker stops: {why}");
    }

    async fn hand_over(&self) -> Result<(), WorkError> {
        let own = self.engine.info().await?;
        let leads = own.manager
            && (self.engine.swarm().await).is_ok_and(|swarm| must_hand_over(&swarm, &own.node));
        // Before the demotion, since the next leader would promote this engine again at once.
        if !self.announce(leads).await? || !leads {
            return Ok(());
        }
        self.demote(&own).await?;
        tracing::info!("handed over the Swarm's leadership, because Docker is about to stop");
        Ok(())
    }

    /// Makes this engine a worker, after that was announced.
    pub(super) async fn demote(&self, own: &EngineInfo) -> Result<(), WorkError> {
        let demoted = self.engine.change(&own.node, NodeChange::Demote).await;
        // The engine gets a worker's certificate after half a second, or after 8 s.
        while demoted.is_ok() && managed_swarm(Path::new(&own.root)).is_some() {
            tokio::time::sleep(POLL).await;
        }
        self.announce(false).await?;
        Ok(demoted?)
    }

    /// Records that this node's engine is stopped, or demoted as if it were; `false`: another one is.
    pub(super) async fn announce(&self, half_demoted: bool) -> Result<bool, WorkError> {
        let store = &self.store;
        let node = self.node;
        store.linearize().await?;
        let state = store.state();
        let members = state.members();
        let members = members.map(|member| (member.id, Member::clone(member)));
        let stop = Stopping { node, half_demoted };
        match Records::read(&state)?.announce_stop(stop, &members.collect()) {
            Ok(next) => {
                let put = STOPPING.put(Some(&next.value), Some(next.index))?;
                Ok(store.compare_and_set(put).await?)
            }
            Err(other) => {
                let other = state.name_of(other);
                tracing::info!(
                    "not demoting this Swarm manager: Docker on {other} is still restarting, and only one manager is demoted at a time"
                );
                Ok(false)
            }
        }
    }
}
