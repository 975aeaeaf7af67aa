//! The JSON of `/v1/swarmer/status`: the agent writes it, the commands read it.
//!
//! Roles and states are text, so that a command can read the answer of a newer agent.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::amounts::Amounts;
use super::finding::Finding;
use super::id::NodeId;
use super::member::Ports;

/// The cluster as one node and the leader see it. Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    /// `None` until the node is a member of a cluster.
    pub cluster: Option<String>,
    pub stack: String,
    pub dc: String,
    /// The node that answers.
    pub node: String,
    /// How many servers should vote.
    pub expect: Option<u32>,
    pub leader: Option<String>,
    /// Since the node last heard of the leader.
    pub leader_contact: u64,
    pub term: u64,
    /// The index of the state that the members are from. Servers of 0.1.0 say the leader's.
    pub applied: u64,
    pub voters: Vec<String>,
    pub learners: Vec<String>,
    pub members: Vec<MemberSummary>,
    /// Services with instances that fail, by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<FailingService>,
    pub swarm: SwarmSummary,
    /// How much clients store, and how much they may.
    pub stored: Amounts,
    pub limits: Amounts,
    /// When this was said, in Unix milliseconds.
    pub time: u64,
    /// What is wrong; empty if the cluster is whole.
    pub findings: Vec<Finding>,
    /// Before there is a cluster: what the node waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
    /// The node was removed from the cluster: why it does not join again, which is empty while that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<String>,
    /// By name: the servers that the answering server knows to run on an earlier state of their disks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rolled_back: BTreeMap<String, ServerRollback>,
    /// What the leader has measured or, without a leader, the answering node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_servers: Option<SlowServers>,
    /// The nodes that a failed in-place upgrade has left drained. Only servers know them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_drained: Vec<String>,
    /// Whether `swarmer restore --rehearse` has created this cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_rehearsal: bool,
    /// When the cluster's CA expires, in Unix milliseconds. Only servers report this field and the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_expires: Option<u64>,
    /// The ID of a revoked server token whose derived operator token is still valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked_with_login: Option<String>,
    /// Whether a deployer token is valid. Only servers know that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_deployer_token: bool,
    /// Why the leader's part is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// The round trips and fsyncs that are near or above what `timing.multiplier` allows for, in milliseconds by server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowServers {
    pub measured_by: String,
    pub round_trips: BTreeMap<String, u64>,
    pub fsyncs: BTreeMap<String, u64>,
    /// Whether a majority of the servers has answered.
    pub has_quorum: bool,
}

/// A server whose Raft log is not the one that the cluster relies on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerRollback {
    /// The server has noticed it, and takes no part in Raft. Versions before 0.5.0 never do.
    pub is_suspended: bool,
    /// The other servers were rolled back further, so this one has committed writes that they lack.
    pub has_diverged: bool,
    /// Why the server cannot join again, as far as it knows.
    pub obstacle: Option<String>,
}

impl ClusterStatus {
    /// Whether the server that answers still catches up: it doesn't know the leader, or a server that the leader
    /// names, and lists members of long ago.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        let knows = |name: &String| self.members.iter().any(|member| member.name == *name);
        let mut named = self.voters.iter().chain(&self.learners);
        let has_leader = self.members.iter().any(|member| member.leader);
        !named.all(knows) || (self.leader.is_some() && !has_leader)
    }
}

/// A service of which some or all instances fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingService {
    pub name: String,
    /// How many instances pass.
    pub passing: usize,
    pub failing: Vec<FailingInstance>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingInstance {
    pub node: String,
    /// The name of the first check that is critical, and what it says.
    pub check: String,
    pub output: String,
    /// When the check changed last, as an index in the log.
    #[serde(skip)]
    pub changed: u64,
}

impl FailingInstance {
    /// `server-1: HTTP GET http://…: 503 Service Unavailable`: the output's first line, or the check.
    #[must_use]
    pub fn text(&self) -> String {
        const MOST: usize = 200;
        let mut lines = self.output.lines().map(str::trim);
        let line = lines.find(|line| !line.is_empty());
        let says = line.map(|line| &line[..line.floor_char_boundary(MOST)]);
        match says {
            Some(says) => format!("{}: {says}", self.node),
            None => format!("{}: {} has no result yet", self.node, self.check),
        }
    }
}

/// What the cluster has recorded of its Docker Swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmSummary {
    /// The newest copy of its state: the digest, and when it was made (Unix milliseconds).
    pub copy: Option<(String, u64)>,
    /// Where its managers are listed, `address:port`, by node id in the Swarm.
    pub managers: BTreeMap<String, String>,
    /// Its managers ask for a key after a restart.
    pub locked: bool,
}

/// One member in a [`ClusterStatus`]. Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberSummary {
    pub id: NodeId,
    pub name: String,
    pub role: String,
    pub status: String,
    pub address: String,
    pub ports: Ports,
    pub version: String,
    pub leader: bool,
    pub voter: bool,
    /// The status of its `serfHealth` check.
    pub health: Option<String>,
    /// Since its lease was last renewed.
    pub lease_age: Option<u64>,
    /// Until it counts as alive again, if it was lost too often of late.
    pub proving: Option<u64>,
    /// Its agent has stopped, and said that it will start again. It keeps its lease for 10 s.
    pub restarting: bool,
    /// Since its status last changed. For a failed member, since it became unreachable.
    pub since: u64,
    pub services: usize,
    /// What the node itself reports: its Swarm role, its images, its certificate's end.
    pub report: BTreeMap<String, String>,
}

impl MemberSummary {
    /// The address with one of the member's ports; `None` if it does not have that one.
    #[must_use]
    pub fn address_of(&self, port: impl FnOnce(&Ports) -> u16) -> Option<SocketAddr> {
        let ip: IpAddr = self.address.parse().ok()?;
        let port = port(&self.ports);
        (port != 0).then(|| SocketAddr::new(ip, port))
    }

    /// `leader`, `voter` or `server` for a server, else its role.
    #[must_use]
    pub fn raft_role(&self) -> &str {
        match self.role.as_str() {
            "server" if self.leader => "leader",
            "server" if self.voter => "voter",
            role => role,
        }
    }

    /// What the node reports under `key`; empty if nothing.
    #[must_use]
    pub fn reported(&self, key: &str) -> String {
        self.report.get(key).cloned().unwrap_or_default()
    }

    /// The number that the node reports under `key`.
    #[must_use]
    pub fn number<T: FromStr>(&self, key: &str) -> Option<T> {
        self.report.get(key)?.parse().ok()
    }
}

pub fn is_alive(member: &MemberSummary) -> bool {
    member.status == "alive" && !member.restarting
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_catches_up_does_not_know_the_others() {
        let member = |name: &str, leader| MemberSummary {
            name: name.to_owned(),
            leader,
            ..MemberSummary::default()
        };
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let new = "3f0c7a52-0000-4000-8000-000000000003";
        for (case, leader, voters, learners, outdated) in [
            ("it knows all", "s1", &["s1", "s2"][..], &[][..], false),
            ("the others are new", new, &[new, "s2"], &[], true),
            ("one of the others is new", "s1", &["s1", new], &[], true),
            ("it is a learner itself", "s1", &["s1"], &[new], true),
        ] {
            let status = ClusterStatus {
                leader: Some(leader.to_owned()),
                voters: names(voters),
                learners: names(learners),
                members: vec![member("s1", leader == "s1"), member("s2", false)],
                ..ClusterStatus::default()
            };
            assert_eq!(status.is_outdated(), outdated, "{case}");
        }
        // Without a leader nobody knows better.
        assert!(!ClusterStatus::default().is_outdated());
    }
}
