//! The parts of the agent's other modules that the endpoints use.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use swarmer_cluster::membership::authority::Authority;
use swarmer_cluster::membership::leave::LeaveRequest;
use swarmer_cluster::recovery::Recoveries;
use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_core::config::Config;
use swarmer_core::model::{Role, TokenId};
use swarmer_dns::PublicDns;
use swarmer_http::base::api::Features;
use swarmer_http::base::reply::Problem;
use swarmer_plan::spec::Service;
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

/// The API answers from the agent's start, so three parts arrive later. The startup code only writes those cells: its
/// steps get what they need as arguments.
pub struct Parts {
    role: Role,
    pub(crate) machine_stop: MachineStop,
    /// Only on servers that keep their engine in the Swarm.
    pub(crate) engine_unit: Option<EngineUnit>,
    /// This node's engine if it manages the Swarm, or the reason why it does not.
    manager: Result<Arc<LocalEngine>, &'static str>,
    pub(crate) leave: LeaveRequest,
    /// The configuration with which the agent has started. Unit tests have none, so that no handler touches their host.
    config: Option<Config>,
    /// Set when this node has joined, also if it then starts nothing else because it must join again.
    pub(crate) recoveries: OnceLock<Arc<Recoveries>>,
    /// Set before this server answers other members: only then can it make and revoke tokens.
    pub(crate) authority: OnceLock<Authority>,
    /// Set before this node serves HTTPS.
    pub(crate) member: OnceLock<MemberParts>,
    /// Docker's last list of the Swarm's services, and when the engine last answered or failed.
    known_services: Mutex<(Option<Services>, Option<Instant>)>,
}

type Services = Arc<[Service]>;

/// What a node has once it is a member.
pub(crate) struct MemberParts {
    pub(crate) server: Option<ServerOnly>,
    /// Only on servers with a registry.
    pub(crate) images: Option<Images>,
    /// Only with a registry port, because the agent downloads its package from the registry.
    pub(crate) package: Option<Package>,
    /// Only on nodes with a Docker Engine.
    pub(crate) usage: Option<UsageReader>,
    pub(crate) stats: Collector,
}

/// What a member has if it is a server.
pub(crate) struct ServerOnly {
    /// The Swarm snapshots on this server.
    pub(crate) swarm_copies: StoredCopies,
    pub(crate) deploys: Arc<Deploys>,
    pub(crate) public_dns: PublicDns,
}

impl Parts {
    pub(crate) fn new(
        role: Role,
        config: Option<Config>,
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
            config,
            recoveries: OnceLock::new(),
            authority: OnceLock::new(),
            member: OnceLock::new(),
            known_services: Mutex::default(),
        }
    }

    pub(crate) fn config(&self) -> Option<&Config> {
        self.config.as_ref()
    }

    pub(crate) fn authority(&self) -> Result<&Authority, Problem> {
        self.authority.get().ok_or_else(|| self.no_server())
    }

    pub(crate) fn server(&self) -> Result<&ServerOnly, Problem> {
        let server = self.member.get().and_then(|member| member.server.as_ref());
        server.ok_or_else(|| self.no_server())
    }

    pub(crate) fn deploys(&self) -> Result<&Deploys, Problem> {
        Ok(&self.server()?.deploys)
    }

    /// A server answers before it has read its log. Commands that wait through its restart try again after a 503.
    fn no_server(&self) -> Problem {
        match self.role {
            Role::Server => Problem::Starting,
            _ => Problem::bad(
                "only a server can handle this request; send it to a server of the cluster",
            ),
        }
    }

    pub(crate) fn usage(&self) -> Option<&UsageReader> {
        self.member.get()?.usage.as_ref()
    }

    pub(crate) fn images(&self) -> Result<&Images, Problem> {
        let only =
            "only a server with a registry can handle this request; send it to such a server";
        let images = self.member.get().and_then(|member| member.images.as_ref());
        images.ok_or(Problem::Bad(only.into()))
    }

    pub(crate) fn package(&self) -> Result<&Package, Problem> {
        let without = "this node cannot download packages: its registry is disabled (`registry: {enabled: false}`)";
        let package = self.member.get().and_then(|member| member.package.as_ref());
        package.ok_or(Problem::Bad(without.into()))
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

    fn swarm_services(&self) -> BoxFuture<'_, Option<Services>> {
        Box::pin(async {
            let Ok(engine) = self.manager() else {
                return Some(Arc::default());
            };
            let (mut services, asked) = self.known_services.lock().clone();
            if asked.is_none_or(|asked| clock::now() - asked >= REUSE_SERVICES) {
                let listing =
                    tokio::time::timeout(ENGINE_TIMEOUT, engine.list_services(Filter::ALL));
                if let Ok(Ok(listed)) = listing.await {
                    services = Some(listed.into());
                }
                *self.known_services.lock() = (services.clone(), Some(clock::now()));
            }
            services
        })
    }
}
