//! Finds the mistakes in a well-formed configuration with which the agent would refuse to start.

use swarmer_api::credentials::{self, NodeCredentials};
use swarmer_core::config::Config;
use swarmer_runtime::disk::DataDir;

use super::error::AgentError;
use super::{join, join_token, local_node};

/// Fails if the agent would exit because of this configuration. Other problems, such as a missing token file or a
/// data directory that a running agent has locked, are not mistakes of the configuration.
pub fn check(config: &Config) -> Result<(), AgentError> {
    let results = [
        join_token::from_config(config).map(drop),
        local_node::name(config).map(drop),
        join::sources(config).map(drop),
        check_data_directory(config),
    ];
    let mut errors = results.into_iter().filter_map(Result::err);
    errors
        .find(AgentError::is_configuration)
        .map_or(Ok(()), Err)
}

fn check_data_directory(config: &Config) -> Result<(), AgentError> {
    // Opening an unused directory would create a node ID in it.
    if !config.data_dir.join(credentials::NODE_KEY).exists() {
        return Ok(());
    }
    let disk = DataDir::open(config.data_dir.clone())?;
    credentials::load(&disk)?.map_or(Ok(()), |found| check_cluster(config, &found))
}

pub(super) fn check_cluster(config: &Config, found: &NodeCredentials) -> Result<(), AgentError> {
    let (stack, dc) = &found.place;
    if *stack == config.stack && *dc == config.dc {
        return Ok(());
    }
    Err(AgentError::OtherCluster {
        directory: config.data_dir.display().to_string(),
        found: format!("{dc}.{stack}"),
        wanted: format!("{}.{}", config.dc, config.stack),
    })
}
