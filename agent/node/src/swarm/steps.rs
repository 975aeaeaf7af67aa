//! Carries out the steps of the Swarm's plan.

use swarmer_core::model::Op;
use swarmer_core::model::is_public;
use swarmer_core::state::Record;
use swarmer_core::state::epoch::first_index;
use swarmer_plan::network::encryption::{ENCRYPTION, Encryption};
use swarmer_plan::swarm::{
    CHANGING, CLUSTER, COPY, FAILOVERS, FailoverReason, INTENT, Indexed, Intent, LocalRecord,
    MANAGERS, NODES, PAUSED, RECOVERY, Records, SERVICES, STOPPING, Source, SwarmStep, TOKENS,
};
use swarmer_runtime::task::Chain;

use super::copies::{restore, snapshot};
use super::events::node_name;
use super::{MEMORY, MEMORY_VERSION, SwarmLoop, WorkError};
use crate::docker::{EngineError, NodeChange};
use crate::firewall::isolation;

/// Docker's error for a manager that its raft no longer has.
const NOT_IN_RAFT: &str = "can't find manager in raft memberlist";

impl SwarmLoop {
    /// Does one step; `false`: something has changed since the plan was made, so make a new one. `root` is the
    /// engine's data directory.
    pub(super) async fn perform(
        &self,
        step: SwarmStep,
        records: &Records,
        root: &str,
    ) -> Result<bool, WorkError> {
        let engine = &self.engine;
        tracing::debug!(?step, "swarm");
        match step {
            SwarmStep::RecordIntent { engine, expect } => {
                let node = self.node;
                return self.write(INTENT, &Intent { node, engine }, expect).await;
            }
            SwarmStep::RecordCluster(cluster) => {
                return self.write(CLUSTER, &cluster.value, cluster.index).await;
            }
            SwarmStep::ForgetCluster(index) => {
                return self.put(CLUSTER.put(None, Some(index))?).await;
            }
            SwarmStep::RecordTokens(new) => {
                return self.write(TOKENS, &new, index(&records.tokens)).await;
            }
            SwarmStep::RecordNodes(new) => {
                return self.write(NODES, &new, index(&records.nodes)).await;
            }
            SwarmStep::RecordServices(new) => {
                return self.write(SERVICES, &new, index(&records.services)).await;
            }
            SwarmStep::RecordManagers(new) => {
                return self.write(MANAGERS, &new, index(&records.managers)).await;
            }
            SwarmStep::RecordPaused(new) => {
                return self.write(PAUSED, &new, index(&records.paused)).await;
            }
            SwarmStep::RecordChanging(new) => {
                return self.write(CHANGING, &new, index(&records.changing)).await;
            }
            SwarmStep::RecordFailovers(new) => {
                return self.write(FAILOVERS, &new, index(&records.failovers)).await;
            }
            SwarmStep::RecordRecovery(next) => {
                return self.write(RECOVERY, &next.value, next.index).await;
            }
            SwarmStep::EndStop(index) => return self.put(STOPPING.put(None, Some(index))?).await,
            SwarmStep::Shut => self.firewall.shut().await?,
            SwarmStep::Open => self.open_ports().await?,
            SwarmStep::Snapshot(cluster) => self.snapshot(cluster, root).await?,
            SwarmStep::Restore(digest) => return self.restore(digest, root).await,
            SwarmStep::Recover(source, generation) => {
                let force = source != Source::New;
                self.init(generation, force).await?;
            }
            SwarmStep::Label(generation) => engine.label(generation).await?,
            SwarmStep::Forward(forwarded) => self.firewall.forward(&forwarded).await?,
            SwarmStep::SaveRecord(record) => self.remember(Some(record)).await?,
            SwarmStep::DeleteRecord => self.remember(None).await?,
            SwarmStep::Init(intent) if !self.may_init(&intent).await? => return Ok(false),
            SwarmStep::Init(_) => {
                self.encrypt_by_default().await?;
                self.init(0, false).await?;
            }
            SwarmStep::Join(_) if !self.isolate_rehearsal().await? => return Ok(false),
            SwarmStep::Join(offer) => engine.join(&offer, self.advertise).await?,
            SwarmStep::Leave { force } => {
                // Docker gives up on leaving if a container needs more than 15 s to stop, and the agent will not retry.
                if self.leaving_since.is_some() {
                    engine.kill_tasks().await?;
                }
                engine.leave(force).await?;
            }
            SwarmStep::Promote(node) => engine.change(&node, NodeChange::Promote).await?,
            SwarmStep::Demote(node) => self.demote(&node).await?,
            SwarmStep::Drain(node) => self.change_node(&node, NodeChange::Drain, records).await?,
            SwarmStep::Pause(node) => self.change_node(&node, NodeChange::Pause, records).await?,
            SwarmStep::Activate(node) => self.activate(node, records).await?,
            SwarmStep::Remove(node) => engine.change(&node, NodeChange::Remove).await?,
            SwarmStep::SetTemporaryReplicas(new) => {
                let is_written = engine.set_temporary_replicas(&new).await?;
                if !is_written {
                    tracing::debug!(
                        service = new.name,
                        "the service has changed, so its failover is planned again"
                    );
                } else if new.reason == FailoverReason::Surplus {
                    // The other reasons are logged with their events.
                    tracing::info!(
                        service = new.name,
                        "repeated a scale-down that Swarm had dropped"
                    );
                }
                return Ok(is_written);
            }
            SwarmStep::DeclineFailover(_) => {}
        }
        Ok(true)
    }

    /// Returns `false` while a new node has yet to learn the cluster's epoch, which may be that of a rehearsal.
    pub(super) async fn isolate_rehearsal(&self) -> Result<bool, WorkError> {
        let is_known = first_index(self.store.state().index()) <= self.store.epoch().first_index();
        if let Some(recovery) = self
            .store
            .recovery()
            .filter(|recovery| recovery.is_rehearsal())
        {
            isolation::isolate(self.disk.root(), &recovery.isolated_from).await?;
        }
        Ok(is_known)
    }

    /// A node whose volumes cannot be checked stays paused, and the next round tries again. That is no error, because
    /// the steps for other nodes must still run.
    async fn activate(&self, node: String, records: &Records) -> Result<(), WorkError> {
        if let Some(server) = &self.server
            && !(server.before_activation)(node.clone()).await
        {
            return Ok(());
        }
        self.change_node(&node, NodeChange::Activate, records).await
    }

    /// Makes and logs a change for which there is no event.
    async fn change_node(
        &self,
        id: &str,
        change: NodeChange,
        records: &Records,
    ) -> Result<(), WorkError> {
        self.engine.change(id, change).await?;
        let node = node_name(records, id);
        tracing::info!(node, ?change, "changed the availability of a Swarm node");
        Ok(())
    }

    /// A full disk does not prevent the recovery, which usually needs no snapshot.
    async fn snapshot(&self, cluster: String, root: &str) -> Result<(), WorkError> {
        let Some(server) = &self.server else {
            return Ok(());
        };
        let origin = (cluster, self.node, self.advertise.to_string());
        match snapshot(&server.copies, root, origin).await {
            Ok(Some(record)) => _ = self.put(COPY.put(Some(&record), None)?).await?,
            Ok(None) => {}
            Err(error) => tracing::warn!(
                "cannot store a snapshot of the Swarm's state before its recovery: {}",
                Chain(&error)
            ),
        }
        Ok(())
    }

    /// `false`: this node is not a server.
    async fn restore(&self, digest: String, root: &str) -> Result<bool, WorkError> {
        let Some(server) = &self.server else {
            return Ok(false);
        };
        (server.before_restore)()
            .await
            .map_err(WorkError::Volumes)?;
        restore(&server.copies, digest, root).await?;
        Ok(true)
    }

    pub(super) async fn open_ports(&self) -> Result<(), WorkError> {
        self.firewall.open().await?;
        // Another node may have recovered the Swarm since the last read.
        Ok(self.store.linearize().await?)
    }

    /// A new cluster whose nodes talk through public addresses encrypts its overlays, unless an operator has decided.
    async fn encrypt_by_default(&self) -> Result<(), WorkError> {
        if self
            .store
            .state()
            .members()
            .any(|member| is_public(member.address))
        {
            self.write(ENCRYPTION, &Encryption { enabled: true }, 0)
                .await?;
        }
        Ok(())
    }

    /// Only servers create and recover the Swarm.
    async fn init(&self, generation: u64, force: bool) -> Result<(), EngineError> {
        let Some(server) = &self.server else {
            return Ok(());
        };
        let networks = (server.networks)();
        let engine = &self.engine;
        let advertise = self.advertise;
        engine.init(advertise, generation, force, networks).await
    }

    async fn demote(&self, node: &str) -> Result<(), EngineError> {
        match self.engine.change(node, NodeChange::Demote).await {
            // The Swarm was repaired with `--force-new-cluster` since this manager died.
            Err(error) if error.to_string().contains(NOT_IN_RAFT) => {
                self.engine.change(node, NodeChange::Remove).await
            }
            done => done,
        }
    }

    async fn write<T: serde::Serialize>(
        &self,
        record: Record<T>,
        value: &T,
        expect: u64,
    ) -> Result<bool, WorkError> {
        self.put(record.put(Some(value), Some(expect))?).await
    }

    async fn put(&self, op: Op) -> Result<bool, WorkError> {
        Ok(self.store.compare_and_set(op).await?)
    }

    /// Whether the cluster still has this intent, and no Swarm yet (rule S1). Asked again because
    /// the node's record was written since the plan was made.
    async fn may_init(&self, intent: &Intent) -> Result<bool, WorkError> {
        self.store.linearize().await?;
        let state = self.store.state();
        let records = Records::read(&state)?;
        let same = records.intent.is_some_and(|at| at.value == *intent);
        Ok(same && records.cluster.is_none() && state.member(self.node).is_some())
    }

    async fn remember(&self, record: Option<LocalRecord>) -> Result<(), WorkError> {
        let disk = self.disk.clone();
        let written = tokio::task::spawn_blocking(move || match record {
            Some(record) => disk.write_versioned(MEMORY, MEMORY_VERSION, &record),
            None => disk.remove(MEMORY),
        });
        // The task is never aborted, and a panic ends the process.
        Ok(written.await.unwrap_or(Ok(()))?)
    }
}

/// Of a record; 0: there is none.
fn index<T>(record: &Option<Indexed<T>>) -> u64 {
    record.as_ref().map_or(0, |at| at.index)
}
