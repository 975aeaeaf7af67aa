//! `/v1/operator/raft/configuration` and `/v1/operator/autopilot/*`
//! (<https://developer.hashicorp.com/consul/api-docs/operator>).

use std::time::Duration;

use serde_json::{Map, Value, json};
use swarmer_cluster::store::{Answer, Question, StatusReport, StoreError};
use swarmer_core::model::{Member, MemberStatus, Role, duration};
use swarmer_core::state::State;
use swarmer_plan::leases::autopilot::CAUGHT_UP;
use swarmer_runtime::task::clock;

use super::agent_info::CONSUL;
use crate::base::{Api, Outcome, Problem, Reply, Request};

/// The servers as the leader sees them.
struct Servers {
    report: StatusReport,
    all: Vec<Server>,
}

/// One server, with the values that several endpoints show under different keys.
struct Server {
    id: String,
    name: String,
    address: String,
    /// The member's status, under the name that Consul's Serf uses.
    status: &'static str,
    leader: bool,
    voter: bool,
    healthy: bool,
    last_index: u64,
    last_contact: String,
    stable_since: String,
}

impl Servers {
    async fn ask(api: &Api, request: &Request) -> Result<Self, Problem> {
        api.check_dc(request)?;
        let Answer::Status(report) = api.store().leader()?.ask(Question::Status).await? else {
            return Err(StoreError::NoLeader.into());
        };
        let state = api.store().state();
        let members = state.members();
        let servers = members.filter(|member| member.role == Role::Server);
        let mut all: Vec<_> = servers
            .map(|member| Server::new(member, &state, &report))
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self { report, all })
    }

    fn healthy(&self) -> bool {
        self.all.iter().all(|server| server.healthy)
    }

    /// How many voters can still fail before there is no quorum.
    fn failure_tolerance(&self) -> usize {
        let voters = self.all.iter().filter(|server| server.voter);
        let healthy = voters.filter(|server| server.healthy).count();
        healthy.saturating_sub(self.report.voters.len() / 2 + 1)
    }
}

impl Server {
    fn new(member: &Member, state: &State, report: &StatusReport) -> Self {
        let leader = report.leader == Some(member.id);
        let last_index = report.logs.get(&member.id).copied().unwrap_or_default();
        let lease = report.leases.iter().find(|lease| lease.node == member.id);
        let age = lease.filter(|_| !leader).map_or(0, |lease| lease.age);
        let since = state.time().max(report.time).since(member.since);
        let stable_since = clock::utc(clock::unix_millis() - since);
        let newest = report.logs.values().max().copied().unwrap_or_default();
        Self {
            id: member.id.to_string(),
            name: member.name.to_string(),
            address: member.rpc().to_string(),
            status: match member.status {
                MemberStatus::Alive => "alive",
                MemberStatus::Leaving => "leaving",
                MemberStatus::Lapsed | MemberStatus::Failed => "failed",
            },
            leader,
            voter: report.voters.contains(&member.id),
            healthy: member.status == MemberStatus::Alive
                && newest.saturating_sub(last_index) <= CAUGHT_UP,
            last_index,
            last_contact: duration::format(Duration::from_millis(age)),
            stable_since: format!("{}Z", stable_since.replace(' ', "T")),
        }
    }

    fn health(&self, term: u64) -> Value {
        json!({
            "ID": self.id,
            "Name": self.name,
            "Address": self.address,
            "SerfStatus": self.status,
            "Version": CONSUL,
            "Leader": self.leader,
            "LastContact": self.last_contact,
            "LastTerm": term,
            "LastIndex": self.last_index,
            "Healthy": self.healthy,
            "Voter": self.voter,
            "StableSince": self.stable_since,
        })
    }

    fn state(&self, term: u64) -> Value {
        json!({
            "ID": self.id,
            "Name": self.name,
            "Address": self.address,
            "NodeStatus": self.status,
            "Version": CONSUL,
            "LastContact": self.last_contact,
            "LastTerm": term,
            "LastIndex": self.last_index,
            "Healthy": self.healthy,
            "StableSince": self.stable_since,
            "ReadReplica": false,
            "Status": match (self.leader, self.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "non-voter",
            },
            "Meta": {},
            "NodeType": "voter",
        })
    }
}

pub async fn raft_configuration(api: Api, request: Request) -> Outcome {
    let servers = Servers::ask(&api, &request).await?;
    let views = servers.all.iter().map(|server| {
        json!({
            "ID": server.id,
            "Node": server.name,
            "Address": server.address,
            "Leader": server.leader,
            "ProtocolVersion": "3",
            "LastIndex": server.last_index,
            "Voter": server.voter,
        })
    });
    let answer = json!({
        "Servers": views.collect::<Vec<_>>(),
        "Index": api.store().state().members_index(),
    });
    Ok(Reply::json(&answer))
}

/// 429 if a server is not healthy.
pub async fn health(api: Api, request: Request) -> Outcome {
    let servers = Servers::ask(&api, &request).await?;
    let views = servers.all.iter();
    let views = views.map(|server| server.health(servers.report.term));
    let answer = json!({
        "Healthy": servers.healthy(),
        "FailureTolerance": servers.failure_tolerance(),
        "Servers": views.collect::<Vec<_>>(),
    });
    let status = if servers.healthy() { 200 } else { 429 };
    Ok(Reply::json(&answer).status(status))
}

pub async fn state(api: Api, request: Request) -> Outcome {
    let servers = Servers::ask(&api, &request).await?;
    let term = servers.report.term;
    let by_id: Map<_, _> = servers
        .all
        .iter()
        .map(|server| (server.id.clone(), server.state(term)))
        .collect();
    let ids = |wanted: fn(&&Server) -> bool| -> Vec<&str> {
        let found = servers.all.iter().filter(wanted);
        found.map(|server| server.id.as_str()).collect()
    };
    let answer = json!({
        "Healthy": servers.healthy(),
        "FailureTolerance": servers.failure_tolerance(),
        "OptimisticFailureTolerance": servers.failure_tolerance(),
        "Servers": by_id,
        "Leader": ids(|server| server.leader).first().copied().unwrap_or_default(),
        "Voters": ids(|server| server.voter),
    });
    Ok(Reply::json(&answer))
}

/// Returns Consul's autopilot settings, with values that describe Swarmer's default behaviour. They are read-only.
pub async fn configuration(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let answer = json!({
        "CleanupDeadServers": true,
        "LastContactThreshold": "2s",
        "MaxTrailingLogs": CAUGHT_UP,
        "MinQuorum": 0,
        "ServerStabilizationTime": "0s",
        "RedundancyZoneTag": "",
        "DisableUpgradeMigration": true,
        "UpgradeVersionTag": "",
        "CreateIndex": 1,
        "ModifyIndex": 1,
    });
    Ok(Reply::json(&answer))
}
