//! Measures the round trips to the servers, and collects their fsync times, for the status and the metrics. A server
//! measures all the time, which also keeps its connections open for an election. A worker measures only while it has no
//! leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use swarmer_core::model::{Member, NodeId, Role};
use swarmer_plan::facts;
use swarmer_plan::health::slow_servers::{Latency, Measurement, Samples, ServerLatency};
use swarmer_runtime::task::{Looper, Next, Shutdown, clock};

use super::connections::Peers;
use super::messages::{Call, CallReply};
use crate::raft::handle::Raft;
use crate::store::report::Report;
use crate::store::{Latencies, Store};

const TICK: Duration = Duration::from_secs(2);
/// A server that takes longer counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct LatencyProbe {
    pub node: NodeId,
    pub store: Arc<Store>,
    pub peers: Arc<Peers>,
    pub raft: Option<Raft>,
    pub report: Arc<Report>,
    pub round_trips: BTreeMap<NodeId, Samples>,
}

impl LatencyProbe {
    pub async fn run(mut self, shutdown: Shutdown) {
        let round = async move || {
            let begun = clock::unix_millis();
            let (measurement, silent) = self.measure().await;
            let slow_servers = measurement.slow_servers(clock::multiplier());
            if self.raft.is_some() {
                self.report.set(facts::SLOW_SERVERS, slow_servers.clone());
            }
            let log = self.raft.as_ref().map(|raft| raft.log().stats());
            let others = measurement.servers.into_iter();
            let mut latencies = self.store.latencies.lock();
            let unanswered = silent.into_iter().map(|name| {
                let earlier = latencies.unanswered.get(&name).copied();
                (name, earlier.or(latencies.measured).unwrap_or(begun))
            });
            *latencies = Latencies {
                unanswered: unanswered.collect(),
                measured: Some(begun),
                round_trips: others
                    .filter(|(name, _)| *name != measurement.node)
                    .map(|(name, server)| (name, server.round_trip.latest))
                    .collect(),
                fsyncs: log.map(|stats| (stats.syncs, stats.sync_time)),
                slow_servers,
            };
            Ok(Next::OnTick)
        };
        Looper::new("latency", TICK, &shutdown)
            .repeat_cancellable(round)
            .await;
    }

    /// Returns the round trip and the server's fsync times, if the server answers.
    async fn probe(&self, server: &Member) -> Option<(Duration, Latency)> {
        if server.id == self.node {
            return Some((Duration::ZERO, self.raft.as_ref()?.log().fsync_latency()));
        }
        let timeout = clock::scaled(TIMEOUT);
        // The handshake is not part of the round trip.
        let connected = self.peers.connect(server.id, server.rpc(), timeout);
        connected.await.ok()?;
        let begun = clock::now();
        let call = self
            .peers
            .call_at(server.id, server.rpc(), &Call::Fsync, timeout);
        match call.await {
            Ok(CallReply::Fsync(fsync)) => Some((begun.elapsed(), fsync)),
            _ => None,
        }
    }

    /// Also returns the names of the servers that do not answer.
    async fn measure(&mut self) -> (Measurement, Vec<String>) {
        let state = self.store.state();
        let voters = self.raft.as_ref().map(|raft| raft.view().voters);
        let is_needed = self.raft.is_some() || self.store.contact().leader.is_none();
        let servers: Vec<_> = state
            .members()
            .filter(|member| is_needed && member.role == Role::Server)
            .filter(|server| voters.as_ref().is_none_or(|ids| ids.contains(&server.id)))
            .collect();
        let probes: Vec<_> = servers.iter().map(|server| self.probe(server)).collect();
        let answers = join_all(probes).await;
        let mut earlier = std::mem::take(&mut self.round_trips);
        let mut answering = BTreeMap::new();
        let mut silent = Vec::new();
        for (server, answer) in servers.iter().zip(answers) {
            let Some((sample, fsync)) = answer else {
                silent.push(server.name.to_string());
                continue;
            };
            let mut samples = earlier.remove(&server.id).unwrap_or_default();
            samples.add(sample);
            let round_trip = samples.latency();
            self.round_trips.insert(server.id, samples);
            answering.insert(server.name.to_string(), ServerLatency { round_trip, fsync });
        }
        let measurement = Measurement {
            node: state.name_of(self.node),
            has_quorum: answering.len() * 2 > voters.map_or(servers.len(), |ids| ids.len()),
            has_leader: self.store.contact().leader.is_some(),
            servers: answering,
        };
        (measurement, silent)
    }
}
