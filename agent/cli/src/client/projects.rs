//! Requests about the stack of a Compose project.

use swarmer_plan::deploys::project::ProjectState;
use swarmer_plan::deploys::variables::StoredVariables;
use swarmer_runtime::http_client::{AgentClient, Request, escape_path};

use super::connect;
use crate::failure::Failure;

pub(crate) fn path(stack: &str) -> String {
    format!("/v1/swarmer/projects/{}", escape_path(stack))
}

pub(crate) async fn state(client: &AgentClient, stack: &str) -> Result<ProjectState, Failure> {
    let found = |from: &str| {
        format!("this command needs Swarmer 0.3.0 on all servers, but {from} runs an older version")
    };
    let next =
        "Upgrade the cluster first. Until then, use `swarmer deploy` and `swarmer stack rm`.";
    let answer = connect::read(client, &path(stack)).await;
    answer.map_err(|failure| failure.explain_404(found, next))
}

pub(crate) fn variables_path(stack: &str) -> String {
    format!("/v1/swarmer/variables/{}", escape_path(stack))
}

pub(crate) fn history_path(stack: &str) -> String {
    format!("/v1/swarmer/variable-history/{}", escape_path(stack))
}

/// Explains the answer of a server that lacks a route.
pub(crate) fn needs_0_5_0(failure: Failure) -> Failure {
    failure.explain_404(
        |from| format!("this command needs Swarmer 0.5.0, but {from} runs an older version"),
        "Upgrade the cluster first.",
    )
}

/// Returns the stored variables with their values. A cluster with an older server has none.
pub(crate) async fn variables(
    client: &AgentClient,
    stack: &str,
) -> Result<StoredVariables, Failure> {
    match connect::read::<StoredVariables>(client, &variables_path(stack)).await {
        Err(Failure::Refused { status: 404, .. }) => Ok(StoredVariables::default()),
        Ok(listed) if listed.revision != 0 => {
            let path = format!("/v1/swarmer/variables-export/{}", escape_path(stack));
            connect::parse(
                &connect::ask(client, Request::new("POST", &path, bytes::Bytes::new())).await?,
            )
        }
        answer => answer,
    }
}
