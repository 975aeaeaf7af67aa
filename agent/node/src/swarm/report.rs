//! The status of this node's engine in the Swarm, as it is logged and reported to the cluster.

use std::sync::Arc;

use swarmer_cluster::membership::swarm_status::SwarmStatus;
use swarmer_cluster::store::StoreError;
use swarmer_cluster::store::report::Report as NodeReport;
use swarmer_core::state::RecordError;
use swarmer_core::state::State;
use swarmer_plan::facts;
use swarmer_plan::spec::swarm::EngineRole;
use swarmer_plan::storage::StackStorage;
use swarmer_plan::swarm::{EngineInfo, EngineState, Records, Refusal, Status, SwarmView};
use swarmer_plan::volumes::unmovable::SWARM_HOST_DATA;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::task::{Chain, RepeatedLog};
use tokio::sync::watch;

use super::copies::CopyError;
use crate::docker::EngineError;
use crate::firewall::NftError;

#[derive(Debug, thiserror::Error)]
pub enum WorkError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("cannot read or update the cluster's Swarm records")]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Fence(#[from] NftError),
    #[error("cannot isolate this host from the original cluster")]
    Isolation(#[from] crate::firewall::isolation::IsolationError),
    #[error("cannot restore the Swarm from its snapshot")]
    Copy(#[from] CopyError),
    #[error("cannot prevent tasks from starting on volumes that are pinned to other nodes: {0}")]
    Volumes(String),
}

pub(super) struct Report {
    status: watch::Sender<SwarmStatus>,
    pub(super) node: Arc<NodeReport>,
    log: RepeatedLog,
}

impl Report {
    pub(super) fn new(node: Arc<NodeReport>) -> (Self, watch::Receiver<SwarmStatus>) {
        let (status, reader) = watch::channel(SwarmStatus::Unknown);
        let log = RepeatedLog::default();
        (Self { status, node, log }, reader)
    }

    /// What other agents need to know before they recover the Swarm.
    pub(super) fn engine(&self, engine: &EngineInfo, swarm: Option<&SwarmView>) {
        // An engine that is starting does not know its node id yet.
        if engine.local == EngineState::Inactive || !engine.node.is_empty() {
            self.node.set(facts::SWARM_NODE, engine.node.clone());
        }
        self.node.set(facts::ENGINE_NAME, engine.name.clone());
        if let Some(swarm) = swarm {
            self.node.set(facts::SWARM_GENERATION, swarm.generation);
        }
    }

    /// Whether this node waits for its containers to stop. `None`: this process has not begun to leave the cluster.
    pub(super) fn awaits_containers(&self) -> Option<bool> {
        let waiting = facts::STOPPING_CONTAINERS.get(&self.node.all())?;
        Some(!waiting.is_empty())
    }

    /// Why this node does not recover the Swarm, if that has lost its managers.
    pub(super) fn not_recovered(&self, why: Option<Refusal>) {
        let why = why.map(|why| why.to_string());
        self.node.set(facts::SWARM_NOT_RECOVERED, why);
    }

    pub(super) fn known(&mut self, status: &Status) {
        let text = status.to_string();
        self.node.set(facts::SWARM, text.clone());
        self.node.set(facts::ENGINE_ROLE, status.engine_role());
        let known = SwarmStatus::Known(status.clone());
        let changed = *self.status.borrow() != known;
        if changed {
            self.log.clear();
        }
        if matches!(status, Status::Blocked(_)) {
            if self.log.is_due(&text) {
                tracing::warn!("Swarm: {text}");
            }
        } else if changed {
            tracing::info!("Swarm: {text}");
        }
        self.status.send_replace(known);
    }

    /// `swarm`: what this node's engine says, if it leads the Swarm.
    pub(super) fn services(&self, swarm: Option<&SwarmView>, state: &State) {
        self.node.set(facts::SWARM_LEADS, swarm.is_some());
        let lacking = swarm.map_or_default(|swarm| &swarm.lacking[..]);
        let lacking: Vec<String> = lacking
            .iter()
            .map(|(name, running, wanted)| format!("{name}={running}/{wanted}"))
            .collect();
        self.node.set(facts::SWARM_LACKS, lacking);
        let single = swarm.map_or_default(|swarm| &swarm.single[..]);
        let single = single.iter().map(|(name, nodes)| format!("{name}={nodes}"));
        self.node.set(facts::SWARM_SINGLE, Vec::from_iter(single));
        let host_data = swarm.map(|swarm| StackStorage::with_host_data(state, &swarm.host_data));
        self.node
            .set(SWARM_HOST_DATA, host_data.unwrap_or_default());
    }

    /// The nodes that the agents have paused, if this node's engine leads the Swarm.
    pub(super) fn paused(&self, swarm: Option<&SwarmView>, records: &Records) {
        let recorded = records.paused.as_ref().filter(|_| swarm.is_some());
        let ids = recorded.map(|at| at.value.nodes.iter().cloned().collect::<Vec<_>>());
        self.node.set(facts::SWARM_PAUSED, ids);
    }

    pub(super) fn failed(&mut self, error: &WorkError) {
        let text = Chain(error).to_string();
        if self.log.is_due(&text) {
            tracing::warn!("Swarm: {text}");
        }
        if matches!(error, WorkError::Engine(error) if error.is_unreachable()) {
            self.node.set(facts::ENGINE_ROLE, EngineRole::Unreachable);
        }
        self.node.set(facts::SWARM, format!("error: {text}"));
        let is_off = matches!(error, WorkError::Engine(error) if error.is_not_running());
        self.status.send_replace(if is_off {
            SwarmStatus::Off(text)
        } else {
            SwarmStatus::Failed(text)
        });
    }
}

#[cfg(test)]
mod tests {
    use swarmer_plan::swarm::Waiting;

    use super::*;

    #[test]
    fn an_error_is_the_status_until_the_next_round_succeeds() {
        let (mut report, status) = Report::new(Arc::default());
        report.failed(&WorkError::Store(StoreError::NoLeader));
        let said = status.borrow().to_string();
        assert_eq!(
            said,
            "error: cannot read or update the cluster's Swarm records: No cluster leader"
        );
        report.known(&Status::Waiting(Waiting::Joining));
        assert!(!status.borrow().is_ready());
    }
}
