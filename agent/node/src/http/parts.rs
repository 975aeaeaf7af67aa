//! The parts of the agent's other modules that the endpoints use.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use swarmer_cluster::membership::authority::Authority;
use swarmer_cluster::membership::leave::LeaveRequest;
use swarmer_cluster::recovery::Recoveries;
use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_core::config::{Config, Firewall};
use swarmer_core::model::{Role, TokenId};
use swarmer_http::base::api::Features;
use swarmer_http::base::reply::Problem;
use swarmer_runtime::pki::{Token, proof};
use swarmer_runtime::task::clock;

use crate::deploys::Deploys;
use crate::docker::services::UsageReader;
use crate::docker::{Filter, LocalEngine};
use crate::machine::package::Package;
use crate::machine::stop::MachineStop;
use crate::registry::Images;
use crate::stats::Collector;
use crate::swarm::EngineUnit;
use crate::swarm::copies::StoredCopies;

/// A manager without a quorum does not answer, and the status is needed most then.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(2);
/// A new service takes longer than this to start and print a secret.
const REUSE_SERVICES: Duration = Duration::from_millis(500);

pub struct Parts {
    role: Role,
    pub(crate) machine_stop: MachineStop,
    /// Only on servers that keep their engine in the Swarm.
    pub(crate) engine_unit: Option<EngineUnit>,
    /// This node's engine if it manages the Swarm, or the reason why it does not.
    manager: Result<Arc<LocalEngine>, &'static str>,
    pub(crate) leave: LeaveRequest,
    /// Set when this server has become a member: only then can it make and revoke tokens.
    pub(crate) authority: OnceLock<Authority>,
    /// The Swarm snapshots on this server. Set together with `authority`.
    pub(crate) swarm_copies: OnceLock<StoredCopies>,
    /// Set together with `authority`.
    pub(crate) deploys: OnceLock<Arc<Deploys>>,
    /// Set when this server's registry serves.
    pub(crate) images: OnceLock<Images>,
    /// Set once this node's registry port is served, because the agent downloads its package from the registry.
    pub(crate) package: OnceLock<Package>,
    /// Set when a node with a Docker Engine has become a member.
    pub(crate) usage: OnceLock<UsageReader>,
    /// Set when this node has become a member.
    pub(crate) recoveries: OnceLock<Arc<Recoveries>>,
    /// Set when this node has become a member.
    pub(crate) stats: OnceLock<Collector>,
    /// The settings of this node's members-only firewall.
    pub(crate) firewall: OnceLock<Firewall>,
    /// The configuration with which the agent has started.
    pub(crate) config: OnceLock<Config>,
    /// Only servers have it.
    pub(crate) public_dns: OnceLock<swarmer_dns::PublicDns>,
    /// Docker's last list of the Swarm's services, and when the engine last answered or failed.
    known_services: Mutex<(Arc<Value>, Option<Instant>)>,
}

impl Parts {
    pub(crate) fn new(
        role: Role,
        machine_stop: MachineStop,
        engine_unit: Option<EngineUnit>,
        manager: Result<Arc<LocalEngine>, &'static str>,
    ) -> Self {
        Self {
            role,
            machine_stop,
            engine_unit,
            manager,
            leave: LeaveRequest::default(),
            authority: OnceLock::new(),
            swarm_copies: OnceLock::new(),
            deploys: OnceLock::new(),
            images: OnceLock::new(),
            public_dns: OnceLock::new(),
            package: OnceLock::new(),
            usage: OnceLock::new(),
            recoveries: OnceLock::new(),
            stats: OnceLock::new(),
            firewall: OnceLock::new(),
            config: OnceLock::new(),
            known_services: Mutex::default(),
        }
    }

    pub(crate) fn authority(&self) -> Result<&Authority, Problem> {
        self.of_member(&self.authority)
    }

    pub(crate) fn deploys(&self) -> Result<&Deploys, Problem> {
        self.of_member(&self.deploys).map(Arc::as_ref)
    }

    /// A server answers before it has read its log. Commands that wait through its restart try again after a 503.
    fn of_member<'p, T>(&self, part: &'p OnceLock<T>) -> Result<&'p T, Problem> {
        part.get().ok_or_else(|| match self.role {
            Role::Server => Problem::Starting,
            _ => Problem::bad(
                "only a server can handle this request; send it to a server of the cluster",
            ),
        })
    }

    pub(crate) fn images(&self) -> Result<&Images, Problem> {
        let only =
            "only a server with a registry can handle this request; send it to such a server";
        self.images.get().ok_or(Problem::Bad(only.into()))
    }

    pub(crate) fn package(&self) -> Result<&Package, Problem> {
        let without = "this node cannot download packages: its registry is disabled (`registry: {enabled: false}`)";
        self.package.get().ok_or(Problem::Bad(without.into()))
    }

    pub(crate) fn manager(&self) -> Result<&LocalEngine, Problem> {
        let manager = self.manager.as_deref();
        manager.map_err(|why| Problem::Bad((*why).into()))
    }

    /// The role that a client's token grants, and its id. Workers have no tokens, and ask a server. They
    /// accept none but workers': root on a worker must not learn an operator's.
    pub(crate) async fn shown_token(&self, store: &Store, text: &str) -> Option<(Role, TokenId)> {
        if let Some(authority) = self.authority.get() {
            return authority.granted(text);
        }
        let token: Token = text.parse().ok()?;
        let role = token.role();
        let id = token.id();
        if role != Role::Worker {
            return None;
        }
        let question = Question::WorkerToken(id, proof::shown_mac(&token.proof_key()));
        let answer = store.leader().ok()?.ask(question).await;
        matches!(answer, Ok(Answer::WorkerToken(true))).then_some((role, id))
    }
}

impl Features for Parts {
    fn check_docker(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async {
            // The handler explains a node that never has a manager, and waits for an engine that is only slow.
            let Ok(engine) = self.manager() else {
                return Ok(());
            };
            match tokio::time::timeout(ENGINE_TIMEOUT, engine.get("swarm inspect", "/swarm")).await
            {
                Ok(Err(error)) if error.is_unreachable() || error.is_not_manager() => {
                    Err(Problem::NoDocker(error.to_string()))
                }
                _ => Ok(()),
            }
        })
    }

    fn swarm_services(&self) -> BoxFuture<'_, Arc<Value>> {
        Box::pin(async {
            let Ok(engine) = self.manager() else {
                return Arc::new(Value::Array(Vec::new()));
            };
            let (mut services, asked) = self.known_services.lock().clone();
            if asked.is_none_or(|asked| clock::now() - asked >= REUSE_SERVICES) {
                let listing =
                    tokio::time::timeout(ENGINE_TIMEOUT, engine.list_services(Filter::ALL));
                if let Ok(Ok(listed)) = listing.await {
                    services = Arc::new(listed.into());
                }
                *self.known_services.lock() = (Arc::clone(&services), Some(clock::now()));
            }
            services
        })
    }
}
