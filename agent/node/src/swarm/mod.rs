//! Keeps this node's Docker Engine in the cluster's one Swarm. [`swarmer_plan::swarm`] decides
//! the steps.

pub(crate) mod activity;
mod changes;
pub mod copies;
mod engine_start;
mod engine_unit;
mod events;
mod failover;
mod fence;
mod hand_over;
mod heartbeat;
mod join_info;
mod networks;
mod node_settings;
mod report;
mod revive;
mod server_parts;
mod steps;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use changes::Changes;
pub(crate) use engine_start::mark_rolled_back;
pub use engine_start::{StartError, swarm_on_disk};
pub use engine_unit::EngineUnit;
use fence::Firewall;
pub use fence::shut_ports;
use futures_util::future::{FutureExt as _, join};
pub use hand_over::{HandOverError, Seat};
pub(crate) use heartbeat::HeartbeatLoop;
pub use join_info::{
    FromServer, FromState, JoinInfo, forget_pause, newest_copy, offer_to, swarm_node_named,
};
pub use networks::{networks, report_hidden};
pub(crate) use node_settings::keep_node_settings;
pub use report::WorkError;
use revive::Silence;
pub use revive::{AdoptError, adopt};
pub use server_parts::{BeforeRestore, ServerParts};
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::membership::swarm_status::SwarmStatus;
use swarmer_cluster::store::Store;
use swarmer_cluster::store::report::Report as NodeReport;
use swarmer_core::model::{JsonVersion, Member, MemberStatus, NodeId, Requester, Role, Topic};
use swarmer_core::state::RecordError;
use swarmer_plan::swarm::{
    COPY, EngineInfo, EngineState, Forwarded, JoinOffer, LeaderView, LocalRecord, Plan, Records,
    SwarmCopy, SwarmInput, SwarmStep, SwarmView, may_recover, plan,
};
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::task::{Backoff, Looper, Next, Round, RoundResult, Shutdown, clock};
use tokio::sync::watch;

use crate::docker::{Engine, EngineError};

/// In this file the node remembers how its engine got into its Swarm.
pub(crate) const MEMORY: &str = "swarm.json";
pub(crate) const MEMORY_VERSION: JsonVersion = JsonVersion::FIRST;
/// The engine is polled, since it does not announce changes of the Swarm: this often while there is
/// something to do, and otherwise.
const UNSETTLED: Duration = Duration::from_secs(1);
const SETTLED: Duration = Duration::from_secs(5);
/// The Swarm's leader polls more often: nodes that join wait for it.
const SETTLED_LEADER: Duration = Duration::from_secs(2);
/// One change often allows the next.
const AFTER_A_CHANGE: Duration = Duration::from_millis(200);
/// Docker's own port for Swarm management.
pub(crate) const SWARM_PORT: u16 = 2377;

pub struct SwarmLoop {
    node: NodeId,
    role: Role,
    /// Where other engines reach this one.
    advertise: SocketAddr,
    store: Arc<Store>,
    engine: Arc<dyn Engine>,
    join_info: Arc<dyn JoinInfo>,
    server: Option<ServerParts>,
    disk: DataDir,
    changes: Changes,
    report: report::Report,
    backoff: Backoff,
    firewall: Firewall,
    /// The engine's state, whether it works as a manager, and since when.
    engine_since: Option<((EngineState, bool), Instant)>,
    silence: Silence,
    failover: failover::Observer,
    /// The index of the record of this engine's stop, and since when it is known.
    stopping_since: Option<(u64, Instant)>,
    leaving_since: Option<Instant>,
    unlisted_since: Option<Instant>,
}

/// What a round has found out before it decides.
struct Observed {
    engine: EngineInfo,
    swarm: Option<SwarmView>,
    record: Option<LocalRecord>,
    offer: Option<JoinOffer>,
    leader_view: Option<LeaderView>,
    fenced: bool,
    forwarded: Option<Forwarded>,
}

impl SwarmLoop {
    /// The loop, and its status.
    pub fn new(
        node: &LocalNode,
        store: Arc<Store>,
        engine: Arc<dyn Engine>,
        join_info: Arc<dyn JoinInfo>,
        server: Option<ServerParts>,
        disk: DataDir,
        report: Arc<NodeReport>,
    ) -> (Self, watch::Receiver<SwarmStatus>) {
        let (report, status) = report::Report::new(report);
        let this = Self {
            node: node.id,
            role: node.role,
            advertise: SocketAddr::new(node.address, SWARM_PORT),
            changes: Changes::new(&store),
            store,
            engine,
            join_info,
            server,
            disk,
            report,
            backoff: Backoff::new(UNSETTLED, SETTLED),
            firewall: Firewall::new(),
            engine_since: None,
            silence: Silence::default(),
            failover: failover::Observer::default(),
            stopping_since: None,
            leaving_since: None,
            unlisted_since: None,
        };
        (this, status)
    }

    pub fn run(self, shutdown: &Shutdown) -> impl Future<Output = ()> + use<> {
        let looper = Looper::new("swarm", SETTLED, shutdown);
        let engine = Arc::clone(&self.engine);
        let report = Arc::clone(&self.report.node);
        let volumes = failover::report_volumes(engine, report, shutdown.clone());
        join(looper.run(self), volumes).map(drop)
    }

    async fn work(&mut self) -> Result<Next, WorkError> {
        self.isolate_rehearsal().await?;
        let mut observed = self.observe().await?;
        if let Some(swarm) = &mut observed.swarm {
            let engine = &*self.engine;
            let own = &observed.engine.node;
            self.failover.observe(engine, &self.store, own, swarm).await;
        }
        let (mut next, mut records) = self.decide(&observed)?;
        // A server may lose its vote while it waits for its containers, and its state is no longer updated then.
        let has_resigned = self.leaving_since.is_some()
            && self.report.awaits_containers().is_some()
            && !observed.engine.manager;
        if !next.steps.is_empty() && self.role == Role::Server && !has_resigned {
            // Some steps can't be undone, so don't base them on an outdated copy of the state.
            self.store.linearize().await?;
            (next, records) = self.decide(&observed)?;
        }
        let settled = next.steps.is_empty() && next.status.is_ready();
        let leads = |swarm: &SwarmView| {
            (swarm.nodes.iter()).any(|node| node.leader && node.id == observed.engine.node)
        };
        let led = observed.swarm.as_ref().filter(|swarm| leads(swarm));
        self.report.services(led, &self.store.state());
        self.report.paused(led, &records);
        let pause = if !settled {
            UNSETTLED
        } else if led.is_some() {
            SETTLED_LEADER
        } else {
            SETTLED
        };
        self.report.known(&next.status);
        let changed = !next.steps.is_empty();
        let mut forwarded = Ok(true);
        let root = &observed.engine.root;
        for step in next.steps {
            // A node without nftables must still be able to join.
            if matches!(step, SwarmStep::Forward(_)) {
                forwarded = self.perform(step, &records, root).await;
                continue;
            }
            let state = self.store.state();
            let silence = self.silence.so_far(records.generation());
            let event = events::event(&step, &state.name_of(self.node), silence, &records, &state);
            if !self.perform(step, &records, root).await? {
                return Ok(Next::After(Duration::from_millis(50)));
            }
            if let Some(event) = event {
                tracing::info!(reason = event.seen, "{}", event.what);
                self.store.add_event(Requester::Agent, event).await;
            }
        }
        forwarded?;
        self.backoff.reset();
        Ok(Next::After(if changed { AFTER_A_CHANGE } else { pause }))
    }

    async fn observe(&mut self) -> Result<Observed, WorkError> {
        let engine = match self.ask_engine().await {
            Err(error) => {
                // Its unit may shut its ports before it starts.
                self.firewall.forget();
                // So does a manager's engine for 40 s after it has lost its quorum.
                if matches!(error, EngineError::Timeout { .. }) {
                    self.silence.look(&self.store, false).await;
                    self.open_for_unreachable_engine().await?;
                }
                return Err(error.into());
            }
            Ok(engine) => engine,
        };
        let swarm = if engine.manager && engine.local == EngineState::Active {
            match self.engine.swarm().await {
                // A manager from before a recovery may relay the answers of a Swarm that it is not in.
                Ok(swarm) if swarm.nodes.iter().all(|node| node.id != engine.node) => None,
                Ok(swarm) => Some(swarm),
                Err(error) if error.is_not_running() => return Err(error.into()),
                // Managers without a quorum can't answer this, or not in time.
                Err(error) => {
                    tracing::debug!("{error}");
                    None
                }
            }
        } else {
            None
        };
        let now = clock::now();
        let state = (engine.local, swarm.is_some());
        if self.engine_since.is_none_or(|(before, _)| before != state) {
            self.engine_since = Some((state, now));
        }
        self.report.engine(&engine, swarm.as_ref());
        let (ours, newest) = self.is_ours(swarm.as_ref());
        let leader_view = if self.role == Role::Server && !newest {
            self.silence.look(&self.store, ours).await
        } else {
            self.silence = Silence::default();
            None
        };
        let offer = self.join_info.offer().await.unwrap_or_else(|error| {
            tracing::debug!("cannot get the Swarm's join details: {error}");
            None
        });
        let unlisted = offer
            .as_ref()
            .is_some_and(|offer| offer.node.as_deref() != Some(engine.node.as_str()));
        self.unlisted_since = unlisted.then(|| self.unlisted_since.unwrap_or(now));
        let state = self.store.state();
        let stop = Records::read(&state)?.stop_of(self.node).map(|at| at.index);
        let known = self
            .stopping_since
            .filter(|(index, _)| Some(*index) == stop);
        self.stopping_since = known.or(stop.map(|index| (index, now)));
        let status = state.member(self.node).map(|member| member.status);
        let leaving = status == Some(MemberStatus::Leaving);
        self.leaving_since = leaving.then(|| self.leaving_since.unwrap_or(now));
        Ok(Observed {
            engine,
            swarm,
            record: self.disk.read_versioned(MEMORY, MEMORY_VERSION)?,
            offer,
            leader_view,
            fenced: self.role == Role::Server && self.firewall.is_shut().await,
            forwarded: self.firewall.forwarded().await,
        })
    }

    /// Whether this node's engine manages the cluster's Swarm, and whether in its newest generation.
    /// Before there is one, both.
    fn is_ours(&self, swarm: Option<&SwarmView>) -> (bool, bool) {
        let Ok(records) = Records::read(&self.store.state()) else {
            return (false, false);
        };
        let Some(recorded) = &records.cluster else {
            return (true, true);
        };
        let ours = swarm.filter(|swarm| swarm.cluster == recorded.value.cluster);
        let newest = ours.is_some_and(|swarm| swarm.generation >= records.generation());
        (ours.is_some(), newest)
    }

    /// An engine that is stopping says that it is in no Swarm, but takes no further connection.
    async fn ask_engine(&self) -> Result<EngineInfo, EngineError> {
        let mut engine = self.engine.info().await?;
        if engine.local != EngineState::Inactive && engine.node.is_empty() {
            engine.certificate = engine_start::stored_certificate(engine.root.as_ref());
        }
        if engine.local != EngineState::Inactive && engine.cluster.is_none() {
            engine.has_empty_log = copies::has_empty_log(&engine.root);
        }
        let was_inactive =
            (self.engine_since).is_some_and(|((state, _), _)| state == EngineState::Inactive);
        if engine.local == EngineState::Inactive && !was_inactive {
            return self.engine.info().await;
        }
        Ok(engine)
    }

    fn decide(&self, observed: &Observed) -> Result<(Plan, Records), RecordError> {
        let state = self.store.state();
        let records = Records::read(&state)?;
        let members: BTreeMap<NodeId, Member> = state
            .members()
            .map(|member| (member.id, Member::clone(member)))
            .collect();
        // The copy of the state may have been outdated when the offer was read from it, and a server
        // that knows the Swarm but no way into it may make another one.
        let offer = match self.role {
            Role::Server => offer_to(&state, self.node)?,
            _ => observed.offer.clone(),
        };
        let newest = state.find(COPY)?;
        let has = |copy: &SwarmCopy| {
            let server = self.server.as_ref();
            server.is_some_and(|server| server.copies.has(&copy.digest))
        };
        let voters = self.server.as_ref().map(|server| (server.voters)());
        let now = clock::now();
        let since = |then: Instant| now.saturating_duration_since(then);
        let unchanged = self.engine_since.map(|(_, then)| since(then));
        let view = SwarmInput {
            me: self.node,
            role: self.role,
            engine: &observed.engine,
            swarm: observed.swarm.as_ref(),
            record: observed.record.as_ref(),
            offer: offer.as_ref(),
            records: &records,
            members: &members,
            voters: &voters.unwrap_or_default(),
            copy: newest.as_ref().filter(|copy| has(copy)),
            unchanged: unchanged.unwrap_or_default(),
            unlisted: self.unlisted_since.map_or_default(since),
            stopping: self.stopping_since.map(|(_, then)| since(then)),
            leaving: self.leaving_since.map(since),
            awaits_containers: self.report.awaits_containers() == Some(true),
            leader_view: observed.leader_view.as_ref(),
            silence: self.silence.so_far(records.generation()),
            fenced: observed.fenced,
            forwarded: observed.forwarded.as_ref(),
        };
        let lost = self.silence.is_known();
        self.report
            .not_recovered(lost.then(|| may_recover(&view).err()).flatten());
        let next = plan(&view);
        Ok((next, records))
    }
}

impl Round for SwarmLoop {
    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    /// An unreachable node must be paused before the Swarm moves its tasks (S5), however slow this engine is.
    async fn urgent_work(&mut self) {
        let members = self.store.watch(vec![Topic::Members]);
        let is_unreachable = |member: &Arc<Member>| member.status == MemberStatus::Lapsed;
        while !self.store.state().members().any(is_unreachable) {
            members.changed().await;
        }
    }

    async fn wake(&mut self) {
        self.changes.wait(&self.store).await;
    }

    /// Errors are logged once a minute; the loop's own back-off applies, not the runner's.
    async fn round(&mut self) -> RoundResult {
        Ok(match self.work().await {
            Ok(next) => next,
            Err(error) => {
                self.report.failed(&error);
                Next::After(self.backoff.next_delay())
            }
        })
    }
}

#[cfg(test)]
mod tests;
