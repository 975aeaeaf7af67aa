//! Transactions: several reads and writes that take effect together, or not at all
//! (<https://developer.hashicorp.com/consul/api-docs/txn>).

use serde::{Deserialize, Serialize};

use super::catalog::{CheckRow, NodeRow, Registration, ServiceRow};
use super::command::KvOp;
use super::kv::KvEntry;
use super::session::SessionId;

/// The maximum number of operations in a transaction. Consul has had this limit since 1.13, and allowed 64 before.
pub const TXN_OPS: usize = 128;

/// One operation. If it fails, the whole transaction does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOp {
    /// Fails if the write would return `false`.
    Write(KvOp),
    Get(String),
    /// Like `Get`, but an absent key is an entry without a value.
    GetOrEmpty(String),
    GetTree(String),
    /// Fails unless the key has this modify index.
    CheckIndex {
        key: String,
        index: u64,
    },
    /// Fails unless this session holds the lock on the key. With `None`, the key must be unlocked.
    CheckSession {
        key: String,
        session: Option<SessionId>,
    },
    CheckNotExists(String),
    /// Writes one row of the catalog. With `cas`, it fails unless the row has that modify index (0: absent).
    Register {
        rows: Box<Registration>,
        cas: Option<u64>,
    },
    Deregister {
        row: RowId,
        cas: Option<u64>,
    },
    GetRow(RowId),
}

impl TxnOp {
    /// Whether the operation only reads.
    pub fn is_read(&self) -> bool {
        !matches!(
            self,
            Self::Write(_) | Self::Register { .. } | Self::Deregister { .. }
        )
    }
}

/// Names one row of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowId {
    Node(String),
    Service { node: String, id: String },
    Check { node: String, id: String },
}

impl RowId {
    pub fn node(&self) -> &str {
        match self {
            Self::Node(node) | Self::Service { node, .. } | Self::Check { node, .. } => node,
        }
    }
}

impl Registration {
    /// Identifies the row that a transaction writes with this registration: its check if it has one, otherwise its
    /// service if it has one, otherwise its node.
    pub fn row_id(&self) -> RowId {
        let node = self.node.name.clone();
        if let Some(check) = self.checks.first() {
            let id = check.check_id.clone();
            return RowId::Check { node, id };
        }
        match self.services.first() {
            Some(service) => RowId::Service {
                node,
                id: service.id.clone(),
            },
            None => RowId::Node(node),
        }
    }
}

/// What one operation returns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResult {
    /// A KV entry. The results of write and check operations omit the value.
    Entry(KvEntry),
    Node(NodeRow),
    Service(ServiceRow),
    Check(Box<CheckRow>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnError {
    /// Which operation failed, from 0.
    pub op: u32,
    /// The error message, in Consul's wording.
    pub why: String,
}

/// The outcome of a transaction. If `errors` is not empty, none of the operations took effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnOutcome {
    pub results: Vec<TxnResult>,
    pub errors: Vec<TxnError>,
}

impl TxnOutcome {
    /// Whether the outcome contains no values and no catalog rows, so that it is small enough to store for a retry.
    pub fn is_small(&self) -> bool {
        let is_small = |result: &TxnResult| match result {
            TxnResult::Entry(entry) => entry.value.is_empty(),
            TxnResult::Node(_) | TxnResult::Service(_) | TxnResult::Check(_) => false,
        };
        self.results.iter().all(is_small)
    }
}
