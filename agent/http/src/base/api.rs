//! The shared state that all HTTP handlers use.

use std::any::Any;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use swarmer_cluster::audit::Recorder;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::local_services::LocalServices;
use swarmer_cluster::store::{Store, StoreError};
use swarmer_core::model::{NodeId, Op, Reply as Committed, Requester};
use swarmer_plan::spec::Service;
use swarmer_runtime::task::RepeatedLog;
use tokio::sync::watch;

use super::caller::Via;
use super::logins::Logins;
use super::metrics::{Metrics, MetricsSource};
use super::reply::{Outcome, Problem, Reply};
use super::request::Request;
use super::turns::Turns;

/// The agent's features, whose types this crate does not know.
pub trait Features: Any + Send + Sync {
    /// Docker's list of the Swarm's services. If the engine does not answer, returns the last known list, if any.
    fn swarm_services(&self) -> BoxFuture<'_, Option<Arc<[Service]>>>;

    /// Fails if this server's engine is down, or is no Swarm manager. Clients then send their request to another
    /// server, so a handler may call this only before it has changed anything.
    fn check_docker(&self) -> BoxFuture<'_, Result<(), Problem>>;
}

/// The handlers' access to the node. Handlers take it by value, and clones share the same state.
#[derive(Clone)]
pub struct Api(Arc<Shared>);

struct Shared {
    node: Arc<LocalNode>,
    store: Arc<Store>,
    local: Arc<LocalServices>,
    features: Arc<dyn Features>,
    waits: watch::Receiver<String>,
    metrics: Metrics,
    turns: Turns,
    logins: Logins,
    audit: Arc<Recorder>,
    unknown: Mutex<RepeatedLog>,
}

impl FromRequestParts<Self> for Api {
    type Rejection = !;

    async fn from_request_parts(_: &mut request::Parts, api: &Self) -> Result<Self, !> {
        Ok(api.clone())
    }
}

impl Api {
    /// `waits` describes what the node is waiting for before it becomes a member, or is empty. `metrics` are the
    /// sources that other modules add to `/metrics`.
    pub fn new(
        node: Arc<LocalNode>,
        store: Arc<Store>,
        local: Arc<LocalServices>,
        features: Arc<dyn Features>,
        waits: watch::Receiver<String>,
        metrics: Vec<MetricsSource>,
    ) -> Self {
        Self(Arc::new(Shared {
            audit: Recorder::new(node.name.to_string(), Arc::clone(&store)),
            node,
            store,
            local,
            features,
            waits,
            metrics: Metrics::new(metrics),
            turns: Turns::new(),
            logins: Logins::default(),
            unknown: Mutex::default(),
        }))
    }

    /// Changes the state on behalf of the client that sent `request`.
    pub async fn write(&self, request: &Request, op: Op) -> Result<Committed, StoreError> {
        let client = Requester::Client(request.caller.role);
        self.0.store.write_for(client, op).await
    }

    /// Changes the state as the operator who sent `request`.
    pub async fn act(&self, request: &Request, op: Op) -> Outcome {
        // Servers do not trust a worker's claim about which operator is asking, so a worker writes as the agent.
        let by = if self.store().is_replica() {
            Requester::Operator(request.caller.operator())
        } else {
            Requester::Agent
        };
        match self.store().write_for(by, op).await? {
            Committed::Refused(refusal) => Err(Problem::Bad(refusal.to_string())),
            _ => Ok(Reply::empty()),
        }
    }

    /// Logs the unknown keys of a registration. As in Consul, the registration still succeeds.
    pub(crate) fn log_unknown(
        &self,
        what: &str,
        request: &Request,
        unknown: fn(&Map<String, Value>) -> Vec<String>,
    ) {
        let keys = serde_json::from_slice(&request.body);
        let keys = keys.map_or_default(|object| unknown(&object));
        if keys.is_empty() {
            return;
        }
        let text = format!("{what:?} was registered with an {}", keys.join("; and an "));
        if self.0.unknown.lock().is_due(&text) {
            tracing::warn!("{text}");
        }
    }

    pub fn audit(&self) -> &Arc<Recorder> {
        &self.0.audit
    }

    pub fn logins(&self) -> &Logins {
        &self.0.logins
    }

    pub fn store(&self) -> &Store {
        &self.0.store
    }

    pub fn shared_store(&self) -> Arc<Store> {
        Arc::clone(&self.0.store)
    }

    pub fn local(&self) -> &LocalServices {
        &self.0.local
    }

    pub fn node(&self) -> &LocalNode {
        &self.0.node
    }

    /// The node that the client sent its request to. For a forwarded read, that is the worker, not this server.
    pub(crate) fn asked_node(&self, request: &Request) -> NodeId {
        let worker = request.caller.node;
        let worker = worker.filter(|_| request.caller.via == Via::Rpc);
        worker.unwrap_or(self.0.node.id)
    }

    pub fn features(&self) -> &Arc<dyn Features> {
        &self.0.features
    }

    pub fn waits(&self) -> String {
        self.0.waits.borrow().clone()
    }

    pub(crate) fn turns(&self) -> &Turns {
        &self.0.turns
    }

    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Refuses requests for another data center.
    pub fn check_dc(&self, request: &Request) -> Result<(), Problem> {
        match request.query.some("dc") {
            Some(dc) if !dc.eq_ignore_ascii_case(self.0.node.dc.as_str()) => {
                Err(Problem::failed("No path to datacenter"))
            }
            _ => Ok(()),
        }
    }
}
