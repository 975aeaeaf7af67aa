//! `swarmer engine-starting` and `swarmer engine-stopping`: the Docker Engine's unit runs them.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::text_file;
use swarmer_core::config::Config;
use swarmer_node::swarm;
use swarmer_runtime::http_client::{AgentClient, Request, Target};
use swarmer_runtime::task::{Chain, clock};

/// An engine waits this long for an agent that does not say whether it may start. In a cluster that is
/// started as a whole, the servers need some time to find each other.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The engine must not wait longer than this for an agent that has lost its cluster.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The agent's record of how the engine came into the cluster's Swarm.
const RECORD: &str = "swarm.json";

#[derive(Args)]
pub(crate) struct Arguments {
    /// The node's configuration file
    #[arg(long, value_name = "FILE", default_value = crate::client::connect::NODE_CONFIG)]
    config: PathBuf,
}

impl Arguments {
    /// `None`: this host has no agent.
    fn read(&self) -> Result<Option<Config>, Failure> {
        let Ok(text) = text_file::load(&self.config) else {
            return Ok(None);
        };
        let file = self.config.display().to_string();
        Config::parse(&file, &text)
            .map(Some)
            .map_err(Failure::Config)
    }
}

/// Returns when the engine may start. It may always start in the end, but maybe with its Swarm ports
/// shut, which the agent opens.
pub(crate) async fn starting(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let Some(config) = arguments.read()? else {
        return Ok(());
    };
    if !config.manages_swarm() || swarm::swarm_on_disk(&config.data_dir).is_none() {
        return Ok(());
    }
    let asked = clock::now();
    let client = AgentClient::new(Target::Socket(connect.socket_of(&config)));
    let client = client.with_timeout(START_TIMEOUT / 4);
    let why = loop {
        let request = Request::put("/v1/swarmer/engine/starting", "");
        let Err(why) = connect::ask(&client, request).await else {
            return Ok(());
        };
        if clock::now().saturating_duration_since(asked) >= START_TIMEOUT {
            break why;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    eprintln!(
        "swarmer: the agent has not confirmed that this Docker Engine has the latest Swarm state: {why}"
    );
    // Somebody else's Swarm is not the agent's business.
    if !config.data_dir.join(RECORD).exists() {
        return Ok(());
    }
    match swarm::shut_ports().await {
        Ok(()) => eprintln!(
            "  Docker starts with ports 2377 and 7946 blocked until the agent confirms that the Swarm state is up to date. See `journalctl -u swarmer`."
        ),
        Err(error) => eprintln!(
            "  Docker starts although its Swarm ports could not be blocked: {}",
            Chain(&error)
        ),
    }
    Ok(())
}

pub(crate) async fn stopping(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let Some(config) = arguments.read()? else {
        return Ok(());
    };
    let client = AgentClient::new(Target::Socket(connect.socket_of(&config)));
    let client = client.with_timeout(STOP_TIMEOUT);
    let request = Request::put("/v1/swarmer/engine/stopping", "");
    connect::ask(&client, request).await.map(drop)
}
