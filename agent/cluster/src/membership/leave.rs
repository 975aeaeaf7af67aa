//! How a node leaves its cluster for good: on an operator's request, or because its machine will be
//! terminated.

use std::time::Duration;

use swarmer_api::credentials;
use swarmer_core::model::{LeaseEvent, NodeId, Op, RemovalReason};
use swarmer_plan::swarm::Status;
use swarmer_runtime::disk::{DataDir, DiskError};
use swarmer_runtime::task::clock;
use tokio::sync::{Notify, watch};

use crate::local_node::LocalNode;
use crate::membership::swarm_status::SwarmStatus;
use crate::raft::handle::Raft;
use crate::store::{Answer, Question, Store};

/// The timeout for each step of leaving.
const STEP: Duration = Duration::from_secs(25);
const REMOVAL: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LeaveReason {
    OperatorRequest {
        /// Leave even if the remaining servers then lack a quorum.
        force: bool,
    },
    /// The machine will be terminated. If the cluster still needs this server's vote after this long, the server keeps
    /// running until the termination.
    Termination(Duration),
}

/// What an operator gives up so that a node leaves. Each level includes the ones before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Force {
    #[default]
    Nothing,
    /// The rest of the containers' grace periods.
    Containers,
    /// The images and volume backups that no other server could store.
    Images,
    /// The quorum, and the volumes that cannot be moved.
    Everything,
}

/// An operator's request that this node leaves.
#[derive(Default)]
pub struct LeaveRequest {
    asked: Notify,
    force: watch::Sender<Force>,
}

impl LeaveRequest {
    pub fn ask(&self, force: Force) {
        self.force.send_replace(force);
        self.asked.notify_one();
    }

    /// Waits for the next request to leave.
    pub async fn asked(&self) -> LeaveReason {
        self.asked.notified().await;
        LeaveReason::OperatorRequest {
            force: self.accepts(Force::Everything),
        }
    }

    /// Whether the latest request accepts this loss. That request may have arrived while the node was leaving.
    pub fn accepts(&self, loss: Force) -> bool {
        *self.force.borrow() >= loss
    }

    /// Returns once a request accepts this loss.
    pub async fn accepted(&self, loss: Force) {
        let mut force = self.force.subscribe();
        let _ = force.wait_for(|force| *force >= loss).await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LeaveResult {
    Left,
    /// The server is still a Raft voter, although it may have left DNS and the Swarm.
    StillVoting,
    /// The node's volumes or images could not be moved, so the node has not begun to leave.
    HasData,
}

/// The steps that end what the node runs for applications.
pub struct Workload<P, C> {
    pub close_proxy: P,
    /// Awaited once the cluster knows that the node leaves, which makes the Swarm's leader drain it.
    pub await_containers: C,
}

/// Closes the proxy, leaves DNS, waits for the containers, and leaves the Swarm, Raft and the membership, in this
/// order. After that the data directory belongs to a new node.
pub async fn leave(
    node: &LocalNode,
    disk: &DataDir,
    store: &Store,
    raft: Option<&Raft>,
    swarm: Option<watch::Receiver<SwarmStatus>>,
    reason: LeaveReason,
    Workload {
        close_proxy,
        await_containers,
    }: Workload<impl Future<Output = ()>, impl Future<Output = ()>>,
) -> Result<LeaveResult, DiskError> {
    let forced = reason == LeaveReason::OperatorRequest { force: true };
    if raft.is_some() && !forced && !store.state().has_other_live_server(node.id) {
        tracing::warn!(
            "this is the only server, so it does not leave the cluster and keeps running"
        );
        return Ok(LeaveResult::StillVoting);
    }
    tracing::info!("leaving the cluster");
    let begun = clock::now();
    close_proxy.await;
    let leaving = Op::Lease {
        node: node.id,
        boot: node.boot,
        event: LeaseEvent::Leaving,
    };
    match store.write(leaving).await {
        Ok(_) => tracing::info!("this node and its services were removed from DNS"),
        Err(error) => {
            tracing::warn!(%error, "cannot notify the cluster that this node is leaving; leaving anyway")
        }
    }
    await_containers.await;
    let closing = clock::now().saturating_duration_since(begun);
    if let Some(status) = swarm {
        leave_swarm(status).await;
    }
    if raft.is_some() {
        let patience = match reason {
            LeaveReason::OperatorRequest { .. } => STEP,
            LeaveReason::Termination(time) => time.saturating_sub(closing),
        };
        let removed = tokio::time::timeout(patience, removed_from_raft(store, node.id)).await;
        match removed {
            Ok(true) => tracing::info!("this server was removed from the Raft voters"),
            Ok(false) => tracing::warn!("still a Raft voter, because no other server is alive"),
            Err(_) => tracing::warn!(
                "timed out waiting for this server's removal from the Raft voters: the other servers may have no quorum without it"
            ),
        }
        if removed != Ok(true) && !forced {
            let until = match reason {
                LeaveReason::OperatorRequest { .. } => {
                    "you restart it (which cancels the leave) or make it leave with --force quorum"
                }
                LeaveReason::Termination(_) => "the machine is terminated",
            };
            tracing::warn!("this server remains a Raft voter and keeps its data until {until}");
            return Ok(LeaveResult::StillVoting);
        }
    }
    if store.state().has_other_live_server(node.id) {
        // Servers close a removed member's connections, so the reply may get lost.
        let removed = store.write(Op::MemberRemove(node.id, RemovalReason::Asked));
        if let Ok(Err(error)) = tokio::time::timeout(REMOVAL, removed).await {
            tracing::info!(%error, "cannot remove this node from the member list; the leader will remove it later");
        }
    }
    credentials::forget(disk)?;
    tracing::info!(
        "left the cluster; if the agent is started again with this data directory, it starts as a new node"
    );
    Ok(LeaveResult::Left)
}

/// Waits until this node's engine has left the Swarm. Until then, the leader keeps this server as a voter.
async fn leave_swarm(mut status: watch::Receiver<SwarmStatus>) {
    let end = tokio::time::timeout(STEP, status.wait_for(SwarmStatus::is_settled)).await;
    match end.map(|status| status.map(|status| status.clone())) {
        Ok(Ok(SwarmStatus::Known(Status::Left))) => {
            tracing::info!("this node's Docker Engine has left the Swarm");
        }
        Ok(Ok(why)) => tracing::warn!("this node's Docker Engine stays in the Swarm: {why}"),
        Ok(Err(_)) | Err(_) => {
            tracing::warn!("timed out waiting for this node's Docker Engine to leave the Swarm");
        }
    }
}

/// Returns `true` once the leader reports that this server is neither a voter nor a learner, and `false` if there is no
/// other server. The local Raft cannot know, because the leader has stopped replicating to it.
async fn removed_from_raft(store: &Store, node: NodeId) -> bool {
    while store.state().has_other_live_server(node) {
        if let Ok(leader) = store.leader()
            && let Ok(Answer::Status(report)) = leader.ask(Question::Status).await
            && report.leader != Some(node)
            && !report.voters.contains(&node)
            && !report.learners.contains(&node)
        {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}
