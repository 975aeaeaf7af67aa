//! Requests about the stack of a Compose project.

use swarmer_plan::deploys::project::ProjectState;
use swarmer_runtime::http_client::{AgentClient, escape_path};

use super::connect;
use crate::failure::Failure;

pub(crate) fn path(stack: &str) -> String {
    format!("/v1/swarmer/projects/{}", escape_path(stack))
}

pub(crate) async fn state(client: &AgentClient, stack: &str) -> Result<ProjectState, Failure> {
    match connect::read(client, &path(stack)).await {
        Err(Failure::Refused {
            status: 404, from, ..
        }) => Err(Failure::not(
            format!(
                "this command needs Swarmer 0.3.0 on all servers, but {from} runs an older version"
            ),
            "Upgrade the cluster first. Until then, use `swarmer deploy` and `swarmer stack rm`.",
        )),
        answer => answer,
    }
}
