//! What blocking queries and other watchers wait for.

use serde::{Deserialize, Serialize};

/// A part of the state whose changes wake its watchers. Names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Topic {
    /// One key of the KV store.
    Key(String),
    /// All keys with this prefix.
    Prefix(String),
    Sessions,
    Nodes,
    Services,
    Checks,
    /// The instances of one service, their checks, and the nodes that they run on.
    Service(String),
    /// One node's row, services and checks.
    Node(String),
    /// Members, their status and addresses.
    Members,
    /// Join tokens and the CA.
    Trust,
    /// The internal entries, except for the audit log.
    Internal,
    /// The cluster events that `swarmer why` shows.
    Events,
    /// The events that clients fire, as with `consul event`.
    UserEvents,
    Queries,
}
