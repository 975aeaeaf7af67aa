//! Prepared queries: look-ups of a service that clients store and run by name
//! (<https://developer.hashicorp.com/consul/api-docs/query>).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::id::uuid_type;
use super::session::SessionId;

uuid_type! {
    /// Random, made by the agent that received the request.
    QueryId
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQuery {
    pub id: QueryId,
    /// The query's name or, for a template, the prefix of the names that it matches. May be empty.
    pub name: String,
    /// The query is deleted with this session.
    pub session: Option<SessionId>,
    pub template: Option<QueryTemplate>,
    pub service: ServiceQuery,
    /// The TTL of DNS answers, in Go's duration syntax. If empty, the TTL is the same as for other names.
    pub dns_ttl: String,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTemplate {
    /// A regular expression whose groups are available as `${match(1)}` and so on. May be empty.
    pub regexp: String,
    pub remove_empty_tags: bool,
}

/// Which instances a query finds. In a template, all texts may contain `${name.full}` and the like.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceQuery {
    pub service: String,
    /// Leaves out instances with a warning, too.
    pub only_passing: bool,
    pub ignored_checks: Vec<String>,
    /// The node whose instances come first.
    pub near: String,
    /// The tags that an instance must have. A tag that begins with `!` is one that the instance must not have.
    pub tags: Vec<String>,
    pub node_meta: BTreeMap<String, String>,
    pub service_meta: BTreeMap<String, String>,
    /// The failover settings are stored and returned, but not used, because each data center is a separate cluster.
    pub failover_nearest: u32,
    pub failover_datacenters: Vec<String>,
}
