//! The session that tells the servers that the client of a `swarmer run` is still there.

use std::time::Duration;

use serde_json::{Value, json};
use swarmer_plan::spec::json::string;
use swarmer_runtime::http_client::{AgentClient, Request};

use crate::client::connect;
use crate::failure::Failure;

/// A session expires after twice this time.
const TTL: &str = "15s";
const RENEW_INTERVAL: Duration = Duration::from_secs(4);

pub(super) struct Session {
    agent: AgentClient,
    pub(super) id: String,
}

impl Session {
    pub(super) async fn create(agent: &AgentClient, service: &str) -> Result<Self, Failure> {
        // Without checks, the session outlives the server that has created it.
        let wanted =
            json!({ "Name": format!("swarmer run {service}"), "TTL": TTL, "NodeChecks": [] });
        let created = connect::put(agent, "/v1/session/create", wanted.to_string()).await?;
        Ok(Self {
            agent: agent.clone().with_timeout(RENEW_INTERVAL),
            id: string(&connect::parse::<Value>(&created)?["ID"]).to_owned(),
        })
    }

    /// Renews the session, and returns only when it has expired.
    pub(super) async fn keep_alive(&self) -> Failure {
        let mut agent = self.agent.clone();
        let path = format!("/v1/session/renew/{}", self.id);
        loop {
            tokio::time::sleep(RENEW_INTERVAL).await;
            match connect::put(&agent, &path, "").await {
                Ok(_) => {}
                Err(Failure::Refused { status: 404, .. }) => {
                    return Failure::new(
                        "the command was stopped, because the cluster had not heard from this machine for 30 s",
                        "Use --detach for a command that must not depend on this connection.",
                    );
                }
                Err(_) => agent.prefer_next_server(),
            }
        }
    }

    /// If this fails, the session expires.
    pub(super) async fn destroy(&self) {
        let path = format!("/v1/session/destroy/{}", self.id);
        let _ = self.agent.send(Request::put(&path, "")).await;
    }
}
