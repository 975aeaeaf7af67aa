//! Commands that change the replicated state, and the replies to them.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::amounts::{Amount, Amounts, Resource};
use super::catalog::{CheckStatus, Registration};
use super::event::{NewEvent, RemovalReason};
use super::id::{BootId, ClusterId, NodeId};
use super::member::{CaRow, Member, Role};
use super::name::Name;
use super::prepared_query::{PreparedQuery, QueryId};
use super::session::{Session, SessionId};
use super::time::ClusterTime;
use super::token::{TokenId, TokenRow};
use super::txn::{TxnOp, TxnOutcome};
use super::user_event::UserEvent;
use crate::model::UnixMillis;

/// On whose behalf a command is proposed. The proposing server checks the requester's permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requester {
    /// The node's agent itself.
    #[default]
    Agent,
    /// A client of the node's HTTP API, with the role that its certificate or token proved.
    Client(Option<Role>),
    /// An operator, acting through a server's agent. Events record the operator's name.
    Operator(Operator),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    /// The root user of the node that proposes the command.
    Root,
    /// The operator who logged in with this token.
    Token(TokenId),
}

/// Identifies a request, so that a retry gets the same reply as the first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The node that received the request.
    pub node: NodeId,
    pub boot: BootId,
    /// The request's sequence number within the agent process, starting at 1.
    pub seq: u64,
    /// The process never retries numbers up to this one: their replies can be dropped.
    pub settled: u64,
}

/// An entry of the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// `None` only for the leader's own commands, which are idempotent.
    pub request: Option<RequestId>,
    pub requester: Requester,
    /// Set by the leader when it proposes.
    pub time: ClusterTime,
    /// The leader's wall clock at the proposal. It is only used for display in events.
    pub clock: UnixMillis,
    pub op: Op,
}

impl Command {
    /// Creates a command of the leader itself, without a request ID or a wall-clock time.
    pub fn new(time: ClusterTime, op: Op) -> Self {
        Self {
            request: None,
            requester: Requester::Agent,
            time,
            clock: UnixMillis::ZERO,
            op,
        }
    }
}

/// Prints the kind of change for Raft's log lines, and never its content.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.op {
            Op::InitCluster(_) => "init cluster",
            Op::Kv(_) => "kv",
            Op::SessionCreate(_) => "session create",
            Op::SessionDestroy(_) => "session destroy",
            Op::SessionsExpire(_) => "sessions expire",
            Op::Register(_) => "register",
            Op::Deregister { .. } => "deregister",
            Op::CheckUpdate { .. } => "check update",
            Op::MemberJoin(_) => "member join",
            Op::Lease { .. } => "lease",
            Op::MemberRemove(..) => "member remove",
            Op::TokenPut(_) => "token put",
            Op::TokenRevoke(_) => "token revoke",
            Op::InternalPut { .. } => "internal put",
            Op::SetExpect(_) => "set expect",
            Op::Restore(_) => "restore",
            Op::SetLimit(..) => "set limit",
            Op::Txn(_) => "txn",
            Op::Event(_) => "event",
            Op::UserEvent(_) => "user event",
            Op::QueryPut { .. } => "query put",
            Op::QueryDelete(_) => "query delete",
            Op::RestorePart { .. } => "restore part",
            Op::RestoreFinish { .. } => "restore finish",
            Op::RestoreDiscard { .. } => "restore discard",
            Op::InternalBatch(_) => "internal batch",
            Op::Tick => "tick",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Initialises the cluster. Idempotent for the same cluster id.
    InitCluster(Box<Genesis>),
    Kv(KvOp),
    SessionCreate(Box<Session>),
    /// Destroys a session at a client's request. Replies `true` even if there is no such session.
    SessionDestroy(SessionId),
    /// Destroys sessions whose TTL has expired.
    SessionsExpire(Vec<SessionId>),
    Register(Box<Registration>),
    /// Removes a node with all its rows, or one service, or one check.
    Deregister {
        node: String,
        /// A service ID. It takes precedence over `check`.
        service: Option<String>,
        check: Option<String>,
    },
    /// Sets the result of a check.
    CheckUpdate {
        node: String,
        check: String,
        status: CheckStatus,
        output: String,
    },
    /// Admits a member, or renews the row of one with the same key.
    MemberJoin(Box<Member>),
    /// A change of a member's lease that the leader has noticed.
    Lease {
        node: NodeId,
        /// The agent process that the event is about. Except for `Held`, an event is ignored if the member's current
        /// process is a different one.
        boot: BootId,
        event: LeaseEvent,
    },
    /// Removes a member with its rows and sessions. Its id is never admitted again.
    MemberRemove(NodeId, RemovalReason),
    TokenPut(Box<TokenRow>),
    TokenRevoke(TokenId),
    /// Sets an internal entry. With `expect`, the write only succeeds if the entry has that index (0: absent).
    InternalPut {
        /// For example `swarm/tokens`.
        key: String,
        /// `None` removes the entry.
        value: Option<Bytes>,
        expect: Option<u64>,
    },
    /// Advances the cluster's time only.
    Tick,
    /// Sets how many voters the cluster should have.
    SetExpect(u32),
    /// Replaces the data that clients wrote with the content of a snapshot.
    Restore(Box<Saved>),
    /// Sets how much clients may store.
    SetLimit(Resource, Amount),
    /// Runs all operations or none.
    Txn(Vec<TxnOp>),
    /// Records an event that is not derived from any other command.
    Event(Box<NewEvent>),
    /// Stores an event that a client fired for other clients, as with `consul event`.
    UserEvent(Box<UserEvent>),
    /// Adds a prepared query, or changes one.
    QueryPut {
        query: Box<PreparedQuery>,
        is_new: bool,
    },
    QueryDelete(QueryId),
    /// Stages one part of a large snapshot. Part 0 discards the parts of any other restore. Replies `false` if the
    /// previous part is not staged.
    RestorePart {
        /// A random number that identifies the restore.
        id: u64,
        number: u64,
        bytes: Bytes,
    },
    /// Like [`Op::Restore`], with the staged snapshot. Replies `false` unless all of its `parts` are staged.
    RestoreFinish {
        id: u64,
        parts: u64,
    },
    /// Discards the staged parts, if the newest one still has this index.
    RestoreDiscard {
        index: u64,
    },
    /// Changes several internal entries. Replies `false`, and changes none, unless each has its expected index.
    InternalBatch(Vec<InternalChange>),
}

/// A check-and-set write of an internal entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InternalChange {
    pub key: String,
    /// `None` removes the entry.
    pub value: Option<Bytes>,
    /// The index that the entry must have (0: absent).
    pub expect: u64,
}

impl Op {
    /// Sets or deletes an internal entry that is not a versioned record.
    pub fn put_raw(key: String, value: Option<Bytes>) -> Self {
        let expect = None;
        Self::InternalPut { key, value, expect }
    }
}

/// The content of `swarmer snapshot save`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub entries: Vec<super::kv::KvEntry>,
    /// Nodes without an agent, with their services and checks.
    pub registrations: Vec<Registration>,
}

/// A change of a member's lease. The timeouts are in the configuration section `timing` (safety.md L1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseEvent {
    /// This process holds the lease (again).
    Held,
    /// The lease expired, or the connection closed: `serfHealth` is critical, the node is left out
    /// of DNS.
    Lapsed,
    /// `session_grace` is over: sessions with the check `serfHealth` are destroyed.
    Silent,
    /// `grace` is over: the member has failed.
    Failed,
    /// The node announced that it leaves the cluster.
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvOp {
    /// Sets a value.
    Put {
        key: String,
        value: Bytes,
        flags: u64,
        /// If set, the write only succeeds if the key has this modify index (0: absent).
        cas: Option<u64>,
    },
    /// Locks a key and sets its value.
    Acquire {
        key: String,
        value: Bytes,
        flags: u64,
        session: SessionId,
    },
    /// Unlocks a key and sets its value.
    Release {
        key: String,
        value: Bytes,
        flags: u64,
        session: SessionId,
    },
    Delete {
        key: String,
        /// If set, the key is only deleted if it has this modify index. Deleting an absent key succeeds.
        cas: Option<u64>,
    },
    DeletePrefix {
        /// An empty prefix deletes every key.
        prefix: String,
    },
}

/// The initial state of a cluster. The server that proposes the bootstrap creates it once and sends it to all founding
/// servers, so that any of them proposes the same state if it becomes the first leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Genesis {
    pub cluster: ClusterId,
    pub stack: Name,
    pub dc: Name,
    pub expect: u32,
    pub founders: Vec<Member>,
    pub ca: CaRow,
    /// The server token's row and those of the tokens derived from it.
    pub tokens: Vec<TokenRow>,
    /// How much clients may store.
    pub limits: Amounts,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// Whether a conditional write took effect.
    Bool(bool),
    /// What the operations returned, or why none took effect.
    Txn(Box<TxnOutcome>),
    /// Nothing changed.
    Refused(Refusal),
    /// The raft index of what was added.
    Index(u64),
}

/// Why a command was refused. Consul's clients match on some of these texts, which are Consul's
/// own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("the cluster has not been initialised yet")]
    NotInitialised,
    /// An `InitCluster` has a different cluster ID from this cluster's.
    #[error("this is cluster {ours}, not {theirs}")]
    OtherCluster { ours: ClusterId, theirs: ClusterId },
    #[error("invalid session \"{0}\"")]
    InvalidSession(SessionId),
    #[error("Missing check '{0}' registration")]
    MissingCheck(String),
    #[error("Check '{0}' is in critical state")]
    CriticalCheck(String),
    #[error("Missing node registration")]
    MissingNode,
    #[error("Unknown service ID '{0}'")]
    UnknownService(String),
    #[error("Unknown check ID '{0}'")]
    UnknownCheck(String),
    /// The name belongs to a node with another key that holds its lease, or with another role.
    #[error(
        "the name {name} belongs to {role} {holder} at {address}; remove that member first, or choose another name"
    )]
    NameTaken {
        name: Name,
        role: Role,
        holder: NodeId,
        address: std::net::IpAddr,
    },
    /// A worker tried to join with a server's address. A certificate for that address would let the worker impersonate
    /// the server.
    #[error(
        "the address {address} belongs to server {server}: a worker cannot use it; if that server will not come back, run `swarmer members remove {server}`"
    )]
    AddressTaken {
        address: std::net::IpAddr,
        server: Name,
    },
    #[error(
        "node {0} was removed from the cluster and cannot rejoin with the same ID; move the contents of its data directory elsewhere to let it join as a new node"
    )]
    Fenced(NodeId),
    #[error("node {0} is not a member of the cluster")]
    NotAMember(NodeId),
    #[error("there is no token {0}")]
    UnknownToken(TokenId),
    /// A late duplicate of a request whose stored reply was already dropped. No caller is waiting for it.
    #[error(
        "request {seq} of node {node} is a late duplicate of a request that was already processed"
    )]
    Settled { node: NodeId, seq: u64 },
    /// A transaction was retried after it took effect. Its first reply contained values, and so was not stored.
    #[error(
        "the transaction took effect, but the connection to the leader broke before its answer arrived; read the keys again to get the results"
    )]
    AnswerLost,
    /// The write would exceed a storage limit.
    #[error(
        "no room for more {resource}: the limit is {limit}; delete some, or raise the limit with `swarmer limits set`"
    )]
    Full { resource: Resource, limit: Amount },
    #[error("Cannot modify non-existent prepared query: '{0}'")]
    UnknownQuery(QueryId),
    #[error("name '{0}' aliases an existing query name")]
    QueryNameTaken(String),
    #[error(
        "the prepared query is too large, or there are too many prepared queries: shorten it, or delete unused ones"
    )]
    NoRoomForQuery,
}
