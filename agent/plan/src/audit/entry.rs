//! An entry of the audit log, and what it may contain of a request.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarmer_core::model::grant::RestrictedRole;
use swarmer_core::model::{ClusterTime, NodeId, Operator, Requester, Role, TokenId, UnixMillis};
use swarmer_core::state::State;

use crate::access::restricted_token;

/// In bytes.
const MAX_PATH: usize = 256;
const MAX_NAME: usize = 64;
const MAX_METHOD: usize = 16;
/// The secret part of every token is longer than this.
const MIN_SECRET: usize = 30;
/// The query parameters that name what a request changes. Any other parameter may be a secret, like `token` or
/// Docker's `buildargs`.
#[rustfmt::skip]
const RECORDED_PARAMETERS: &[&str] = &[
    "as", "back", "bytes", "digest", "dry_run", "enable", "force", "fromImage", "keep", "name", "number", "older_than", "prune",
    "recurse", "replicas", "repo", "repository", "restart", "signal", "start", "stop", "tag", "time", "to",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Interface {
    Http,
    Docker,
    Registry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ActorRole {
    /// Root on the node's Unix socket.
    Root,
    Operator,
    Maintainer,
    Deployer,
    Viewer,
    Server,
    Worker,
    /// A program on the node, without credentials.
    Program,
    Container,
    /// A client on another machine, without valid credentials.
    Anonymous,
    /// The senders of more requests than a backlog can tell apart.
    Several,
}

/// Who sent a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    pub role: ActorRole,
    /// The ID of the token that the client showed or logged in with.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The token's description, or the node's name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The stacks to which the token is limited.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
}

/// A request, or several equal ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// When the first request arrived.
    pub time: UnixMillis,
    /// When the last request arrived.
    pub last: UnixMillis,
    pub count: u64,
    pub by: Actor,
    /// The client's address; `None` on the Unix socket.
    pub from: Option<IpAddr>,
    /// The node that received the request.
    pub node: String,
    pub api: Interface,
    pub method: String,
    /// See [`without_secrets`].
    pub path: String,
    /// The response's HTTP status; `None` if the connection ended before the response.
    pub status: Option<u16>,
}

impl Actor {
    pub fn new(role: impl Into<ActorRole>, token: Option<TokenId>) -> Self {
        Self {
            role: role.into(),
            token: token.map_or_default(|id| id.to_string()),
            name: String::new(),
            stack: String::new(),
        }
    }

    /// Adds the token's description, role and stack, which only servers know. The token may have ended.
    pub(super) fn describe(&mut self, state: &State) {
        let Ok(id) = self.token.parse::<TokenId>() else {
            return;
        };
        if let Some(row) = state.token(id) {
            self.name = cut(&row.description, MAX_NAME);
        } else if let Some(row) = restricted_token(state, id) {
            self.name = cut(&row.description, MAX_NAME);
            self.role = row.grant.role().into();
            self.stack = row.grant.stack_list().unwrap_or_default();
        } else if self.role == ActorRole::Operator {
            // Only the temporary certificate that root gets on a server's socket has an ID without a token.
            self.name = "root on a server".to_owned();
        }
    }
}

impl Entry {
    /// Whether the entries differ only in their times and counts.
    pub(super) fn is_same_request(&self, other: &Self) -> bool {
        self.path == other.path
            && (self.api, self.status, self.from) == (other.api, other.status, other.from)
            && (&self.method, &self.by, &self.node) == (&other.method, &other.by, &other.node)
    }

    pub(super) fn absorb(&mut self, other: &Self) {
        self.time = self.time.min(other.time);
        self.last = self.last.max(other.last);
        self.count = self.count.saturating_add(other.count);
    }

    /// Limits the length of every text.
    pub(super) fn shorten(&mut self) {
        for (text, most) in [
            (&mut self.path, MAX_PATH),
            (&mut self.method, MAX_METHOD),
            (&mut self.by.token, MAX_NAME),
            (&mut self.by.name, MAX_NAME),
            (&mut self.by.stack, MAX_NAME),
        ] {
            if text.len() > most {
                *text = cut(text, most);
            }
        }
    }

    /// Whether the sender, the client's address, the node or the request contains `text`, in any case.
    pub fn mentions(&self, text: &str) -> bool {
        let from = self.from.map_or_default(|from| from.to_string());
        let line = format!("{} {from} {} {}", self.by, self.node, self.request());
        line.to_lowercase().contains(&text.to_lowercase())
    }

    /// For example `docker POST /v1.47/services/create`.
    pub fn request(&self) -> String {
        let api = match self.api {
            Interface::Http => "",
            Interface::Docker => "docker ",
            Interface::Registry => "registry ",
        };
        format!("{api}{} {}", self.method, self.path)
    }
}

/// Who requested a deploy on the server `node`, as a stack's history shows it.
pub fn deploy_author(state: &State, node: NodeId, operator: Operator) -> String {
    if let Operator::Token(id) = operator
        && restricted_token(state, id).is_some()
    {
        let mut deployer = Actor::new(ActorRole::Deployer, Some(id));
        deployer.describe(state);
        deployer.stack.clear();
        return format!("{deployer}, through {}", state.name_of(node));
    }
    // The tokens with which a cluster is formed have no description, and an ID alone tells a reader little.
    if let Operator::Token(id) = operator
        && let Some(row) = state.token(id)
        && row.description.is_empty()
        && row.created == ClusterTime::default()
    {
        return format!(
            "the cluster's first {} token, through {}",
            row.role,
            state.name_of(node)
        );
    }
    let author = state.author(Some(node), Requester::Operator(operator));
    author.text()
}

/// The path and query of a request, without anything that may be a secret.
pub fn without_secrets(target: &str) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    // A client's address may end in a slash.
    let mut text = ["/", path.trim_start_matches('/')].concat();
    // Consul's clients put secret IDs into these paths.
    if text.starts_with("/v1/acl/") {
        return "/v1/acl/*".to_owned();
    }
    let recorded = query.split('&').filter(|pair| {
        let name = pair.split('=').next().unwrap_or_default();
        RECORDED_PARAMETERS.contains(&name)
    });
    for (index, pair) in recorded.enumerate() {
        text.push(if index == 0 { '?' } else { '&' });
        text.push_str(pair);
    }
    mask_tokens(text)
}

/// People paste a token where its ID or a name belongs.
fn mask_tokens(text: String) -> String {
    let Some((before, after)) = text.split_once("swarmer-") else {
        return text;
    };
    let words = after.split_inclusive(|c: char| !c.is_ascii_alphanumeric());
    let masked = words.map(|word| {
        if word.len() > MIN_SECRET {
            format!("*{}", word.trim_start_matches(char::is_alphanumeric))
        } else {
            word.to_owned()
        }
    });
    format!("{before}swarmer-{}", masked.collect::<String>())
}

fn cut(text: &str, most: usize) -> String {
    text[..text.floor_char_boundary(most)].to_owned()
}

impl From<Role> for ActorRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Server => Self::Server,
            Role::Worker => Self::Worker,
            Role::Operator => Self::Operator,
        }
    }
}

impl From<RestrictedRole> for ActorRole {
    fn from(role: RestrictedRole) -> Self {
        match role {
            RestrictedRole::Viewer => Self::Viewer,
            RestrictedRole::Deployer => Self::Deployer,
            RestrictedRole::Maintainer => Self::Maintainer,
        }
    }
}

/// For example `deployer of shop "GitLab" (token 3f9c0a1b2c3d4e5f)`.
impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.role {
            ActorRole::Root => "root",
            ActorRole::Operator => "operator",
            ActorRole::Maintainer => "maintainer",
            ActorRole::Deployer => "deployer",
            ActorRole::Viewer => "viewer",
            ActorRole::Server => "server",
            ActorRole::Worker => "worker",
            ActorRole::Program => "local program",
            ActorRole::Container => "container",
            ActorRole::Anonymous => "anonymous",
            ActorRole::Several => "several clients",
        })?;
        if !self.stack.is_empty() {
            write!(f, " of {}", self.stack)?;
        }
        if !self.name.is_empty() {
            write!(f, " {:?}", self.name)?;
        }
        if !self.token.is_empty() {
            write!(f, " (token {})", self.token)?;
        }
        Ok(())
    }
}
