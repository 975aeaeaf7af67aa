//! The state of the features' endpoints.

use std::any::Any;
use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::local_services::LocalServices;
use swarmer_cluster::store::Store;
use swarmer_http::base::metrics::MetricsSource;
use swarmer_http::base::restricted::check_name;
use swarmer_http::base::{self, Problem, Request};
use swarmer_http::server::Server;
use swarmer_plan::access::previews;
use swarmer_plan::access::visibility::stack_of;
use tokio::sync::watch;

use super::parts::Parts;
use super::router;

/// The server's state, together with the agent's parts. Handlers take it by value.
#[derive(Clone)]
pub struct Api {
    base: base::Api,
    parts: Arc<Parts>,
}

impl Api {
    /// See [`base::Api::new`].
    #[must_use]
    pub fn new(
        node: Arc<LocalNode>,
        store: Arc<Store>,
        local: Arc<LocalServices>,
        parts: Parts,
        waits: watch::Receiver<String>,
        metrics: Vec<MetricsSource>,
    ) -> Self {
        let parts = Arc::new(parts);
        let base = base::Api::new(node, store, local, parts.clone(), waits, metrics);
        Self { base, parts }
    }

    /// A server for all routes.
    pub(crate) fn server(&self) -> Arc<Server> {
        Server::new(self.base.clone(), router::table())
    }

    pub(crate) fn parts(&self) -> &Parts {
        &self.parts
    }

    /// Returns false only for a deployer and an object outside its stacks.
    pub(crate) fn sees_stack(&self, request: &Request, stack: Option<&str>) -> bool {
        request
            .caller
            .grant
            .is_none_or(|grant| previews::sees_stack(&self.store().state(), &grant, stack))
    }

    /// Refuses a deployer of another stack. A pattern also admits the names that it could claim.
    pub(crate) async fn check_stack(&self, request: &Request, stack: &str) -> Result<(), Problem> {
        match request.caller.deployer_stack() {
            Some(own) if previews::matches(own, stack) => {
                if previews::claimed_by(&self.store().state(), stack).is_none() {
                    self.features().check_docker().await?;
                }
                let engine = self.parts.manager()?;
                Ok(Box::pin(crate::deploys::previews::check(
                    self.store(),
                    engine,
                    own,
                    stack,
                ))
                .await?)
            }
            Some(own) if own != stack => Err(Problem::Denied(format!(
                "Permission denied: this deployer token is for the stack {own}, not for {stack}"
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses a deployer's request for a Swarm service that does not belong to its stack.
    pub(crate) async fn check_service(&self, request: &Request, name: &str) -> Result<(), Problem> {
        check_name(request, name)?;
        let Some(own) = request.caller.deployer_stack() else {
            return Ok(());
        };
        let spec = Box::pin(self.parts.manager()?.inspect_service_spec(name)).await?;
        if self.sees_stack(request, stack_of(&spec)) {
            Ok(())
        } else {
            Err(Problem::Denied(format!(
                "Permission denied: this deployer token is for the stack {own}, and the service {name} does not belong to that stack"
            )))
        }
    }
}

impl Deref for Api {
    type Target = base::Api;

    fn deref(&self) -> &base::Api {
        &self.base
    }
}

impl FromRequestParts<base::Api> for Api {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut request::Parts, base: &base::Api) -> Result<Self, Problem> {
        let features: Arc<dyn Any + Send + Sync> = base.features().clone();
        let parts = features
            .downcast()
            .map_err(|_| Problem::failed("this server was started without the agent's parts"))?;
        Ok(Self {
            base: base.clone(),
            parts,
        })
    }
}
