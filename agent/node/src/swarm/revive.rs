//! What recovering the Swarm needs from the rest of the cluster: what the others' engines do, since when
//! none of them works as a manager, and the lock.

use std::time::{Duration, Instant};

use swarmer_cluster::store::{Answer, Question, StatusReport, Store, StoreError};
use swarmer_core::model::{MemberStatus, NewEvent, NodeId, Operator, Requester, Role, Subject};
use swarmer_core::state::{RecordError, State};
use swarmer_plan::facts;
use swarmer_plan::spec::swarm::EngineRole;
use swarmer_plan::swarm::{LeaderView, RECOVERY, Records, ReportedEngine, Source};
use swarmer_runtime::task::clock;

/// Since when no member's engine has worked as a manager, as far as this node knows.
#[derive(Default)]
pub(super) struct Silence {
    /// With the term of our raft: after an election, the leader may have old reports.
    since: Option<(u64, Instant)>,
    /// The generation of the Swarm that has been unreachable.
    generation: u64,
}

impl Silence {
    /// How long this generation of the Swarm has been unreachable. A recovery starts the count again, because it is
    /// recorded as done before its node reports a working manager (S4).
    pub(super) fn so_far(&self, generation: u64) -> Duration {
        let since = self
            .since
            .filter(|_| generation == self.generation)
            .map(|(_, then)| clock::now().saturating_duration_since(then));
        since.unwrap_or_default()
    }

    /// Whether no engine is known to work as a manager.
    pub(super) fn is_known(&self) -> bool {
        self.since.is_some()
    }

    /// What the other engines do, according to the leader. `works`: this node's engine has a quorum.
    pub(super) async fn look(&mut self, store: &Store, works: bool) -> Option<LeaderView> {
        let report = if store.is_replica() {
            ask(store).await.ok()
        } else {
            None
        };
        let (Some(report), Ok(records)) = (report, Records::read(&store.state())) else {
            self.since = None;
            return None;
        };
        let leader_view = leader_view(&report, &store.state());
        let mut engines = leader_view.engines.values();
        if works || engines.any(|engine| engine.role == EngineRole::Manager) {
            self.since = None;
        } else {
            self.record(report.term, records.generation());
        }
        Some(leader_view)
    }

    /// Records that no engine works as a manager now.
    pub(super) fn record(&mut self, term: u64, generation: u64) {
        if generation != self.generation || self.since.is_none_or(|(before, _)| before != term) {
            self.since = Some((term, clock::now()));
            self.generation = generation;
        }
    }
}

pub(super) async fn ask(store: &Store) -> Result<StatusReport, StoreError> {
    match store.leader()?.ask(Question::Status).await? {
        Answer::Status(report) => Ok(report),
        _ => Err(StoreError::Unknown("unexpected response type".into())),
    }
}

/// What the members' engines do, according to the leader.
pub(super) async fn leader_view_of(store: &Store) -> Result<LeaderView, StoreError> {
    Ok(leader_view(&ask(store).await?, &store.state()))
}

fn leader_view(report: &StatusReport, state: &State) -> LeaderView {
    let holds_lease = |node| {
        let member = state.member(node);
        member.is_some_and(|member| member.status == MemberStatus::Alive)
    };
    let leases = report.leases.iter().filter(|lease| holds_lease(lease.node));
    let engines = leases.filter_map(|lease| {
        let engine = ReportedEngine {
            role: facts::ENGINE_ROLE.get(&lease.report)?,
            node: facts::SWARM_NODE.get(&lease.report),
            generation: facts::SWARM_GENERATION.get(&lease.report).unwrap_or(0),
        };
        Some((lease.node, engine))
    });
    let servers = report.voters.iter().chain(&report.learners);
    LeaderView {
        now: report.time,
        servers: servers.copied().collect(),
        engines: engines.collect(),
    }
}

/// Why an operator's request to adopt a Swarm was refused.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Has the Swarm that `node`'s engine manages take the place of the cluster's. Its agent begins at once.
pub async fn adopt(store: &Store, by: Operator, node: NodeId) -> Result<(), AdoptError> {
    let refused = |why: String| Err(AdoptError::Refused(why));
    if !store.is_replica() {
        return refused("only a server can adopt a Swarm: send the request to a server".into());
    }
    let report = ask(store).await?;
    store.linearize().await?;
    let state = store.state();
    let Some(member) = state.member(node) else {
        return refused(format!("node {node} is not a member of the cluster"));
    };
    let name = &member.name;
    let leader_view = leader_view(&report, &state);
    let blocked = |engine: &ReportedEngine| engine.role == EngineRole::Blocked;
    if member.role != Role::Server || !leader_view.engines.get(&node).is_some_and(blocked) {
        return refused(format!(
            "{name} is not a server whose Docker Engine manages a separate Swarm"
        ));
    }
    let records = Records::read(&state)?;
    let next = records.next_recovery(member, Source::Adopted, report.time);
    let op = RECOVERY.put(Some(&next.value), Some(next.index))?;
    if store.compare_and_set(op).await? {
        tracing::warn!(node = %name, "at an operator's request, the separate Swarm that the named node manages becomes the cluster's Swarm");
        let what = format!("the Swarm on {name} replaces the cluster's Swarm");
        let event = NewEvent::new(Subject::Cluster, what, "");
        store.add_event(Requester::Operator(by), event).await;
        return Ok(());
    }
    refused("another node has already started to recover the Swarm".into())
}
