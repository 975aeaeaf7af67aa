//! The engine calls for `swarmer run` and `swarmer port-forward`.

use std::net::{IpAddr, Ipv4Addr};

use serde_json::json;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::one_off::{RUN_LABEL, RUN_STACK_LABEL};
use swarmer_plan::spec::views::ContainerView;
use swarmer_runtime::http_client::Request;

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;

/// A local, internal bridge on which only the host can reach the containers.
const FORWARD_NETWORK: &str = "swarmer-port-forward";

impl LocalEngine {
    /// The services of `swarmer run`. Only a manager can answer.
    pub async fn runs(&self) -> Result<Vec<Service>, EngineError> {
        self.list_services(Filter::label(RUN_LABEL)).await
    }

    /// Removes the runs of a stack's services, which would keep its networks and secrets in use.
    pub(super) async fn remove_runs(&self, stack: &str) -> Result<(), EngineError> {
        for run in self.runs().await? {
            if run.label(RUN_STACK_LABEL) == stack {
                EngineError::optional(self.remove_service(run.id()).await)?;
            }
        }
        Ok(())
    }

    /// Removes a config or secret of a run, by its path in Docker's API.
    pub(crate) async fn remove_run_file(&self, path: &str) -> Result<(), EngineError> {
        self.ask("config rm", Request::delete(path)).await.map(drop)
    }

    /// The address at which this host reaches a container. The host has no route to overlay networks, so a
    /// container that has only internal ones is first connected to [`FORWARD_NETWORK`].
    pub(super) async fn container_address(&self, id: &str) -> Result<IpAddr, EngineError> {
        if let Some(address) = self.known_address(id).await? {
            return Ok(address);
        }
        // bollard lacks `CheckDuplicate`, without which Docker 20.10 creates a second network of this name.
        let network = json!({
            "Name": FORWARD_NETWORK, "CheckDuplicate": true, "Driver": "bridge", "Internal": true,
            "Options": { "com.docker.network.bridge.enable_icc": "false" },
        });
        match self
            .post("network create", "/networks/create", &network)
            .await
        {
            Ok(_) | Err(EngineError::Api { status: 409, .. }) => {}
            Err(error) => return Err(error),
        }
        let act = "network connect";
        let path = format!("/networks/{FORWARD_NETWORK}/connect");
        let connected = self.post(act, &path, &json!({ "Container": id })).await;
        // Another connection may have connected the container at the same time.
        match self.known_address(id).await? {
            Some(address) => Ok(address),
            None => Err(connected.err().unwrap_or_else(|| EngineError::Api {
                act,
                status: 409,
                message: "the container is not running".to_owned(),
            })),
        }
    }

    async fn known_address(&self, id: &str) -> Result<Option<IpAddr>, EngineError> {
        if let Some(address) = self.on_bridge().await?.get(id) {
            return Ok(Some(*address));
        }
        let container = self.container_json(id).await?;
        let networks = ContainerView(&container).networks();
        if networks["host"].is_object() {
            return Ok(Some(Ipv4Addr::LOCALHOST.into()));
        }
        let mut bridges = ["bridge", FORWARD_NETWORK].into_iter();
        Ok(bridges.find_map(|name| string(&networks[name]["IPAddress"]).parse().ok()))
    }
}
