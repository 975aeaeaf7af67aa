//! Asks the cluster through the agent's socket.

use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use swarmer_cli::client::connect::{self, SOCKET};
use swarmer_plan::volumes::replication::{Exchange, ExchangeReply, ReplicaRequest};
use swarmer_runtime::http_client::{AgentClient, Request, Target};

use super::program::Result;

/// A request that has timed out may still be granted. Its epoch makes that harmless.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(super) struct Cluster(AgentClient);

impl Cluster {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self(AgentClient::new(Target::Socket(data_dir.join(SOCKET))).with_timeout(TIMEOUT))
    }

    async fn ask<T: DeserializeOwned>(&self, request: &ReplicaRequest) -> Result<T> {
        let request = Request::put("/v1/swarmer/replication", serde_json::to_vec(request)?);
        let answer = connect::ask(&self.0, request)
            .await
            .and_then(|answer| connect::parse(&answer));
        Ok(answer.map_err(|failure| format!("cannot ask the cluster: {failure}"))?)
    }

    pub(super) async fn list(&self) -> Result<Vec<String>> {
        self.ask(&ReplicaRequest::List).await
    }

    pub(super) async fn exchange(&self, exchange: Exchange) -> Result<ExchangeReply> {
        self.ask(&ReplicaRequest::Exchange(exchange)).await
    }

    /// Whether the agent answers at all, which it also does without a quorum.
    pub(super) async fn has_agent(&self) -> bool {
        self.0.send(Request::get("/v1/status/leader")).await.is_ok()
    }
}
