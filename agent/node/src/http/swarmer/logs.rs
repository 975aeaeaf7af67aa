//! The logs of a service and of a whole stack. There is no search, because it would reveal masked secrets (T11).

use std::collections::BTreeMap;

use swarmer_http::base::api::Features as _;
use swarmer_http::base::{Outcome, Problem, Reply, Request, parse_uint};
use swarmer_plan::access::visibility::stack_of;

use crate::docker::LogQuery;
use crate::docker::services::cluster_nodes;
use crate::http::Api;

const LINES: u64 = 200;

async fn read(
    api: &Api,
    request: &Request,
    stack: Option<&str>,
    services: &BTreeMap<&str, &str>,
) -> Outcome {
    let number = |name| request.query.some(name).map(parse_uint).transpose();
    let secrets = api.secrets_to_mask(request, stack).await;
    let query = LogQuery {
        lines: number("lines")?.unwrap_or(LINES),
        since: number("since")?.unwrap_or(0),
        until: number("until")?,
        masked: secrets.as_deref(),
    };
    let members = cluster_nodes(&api.store().state());
    let engine = api.parts().manager()?;
    let log = engine.log_of(services, query, &members).await?;
    Ok(Reply::json(&log))
}

pub(crate) async fn of_service(api: Api, request: Request) -> Outcome {
    let name = super::swarm_services::name(&request)?;
    api.check_service(&request, name).await?;
    let stack = api.stack_to_mask(&request, name).await;
    read(&api, &request, stack.as_deref(), &[(name, name)].into()).await
}

pub(crate) async fn of_stack(api: Api, request: Request) -> Outcome {
    let stack = request.argument("Missing stack name")?;
    api.check_stack(&request, stack).await?;
    api.parts().manager()?;
    let all = api.parts().swarm_services().await.unwrap_or_default();
    let services: BTreeMap<_, _> = all
        .iter()
        .filter(|service| stack_of(service.spec()) == Some(stack))
        .map(|service| (service.id(), service.name()))
        .collect();
    if services.is_empty() {
        Err(Problem::Missing(format!(
            "the Swarm lists no service of the stack {stack:?}"
        )))
    } else {
        read(&api, &request, Some(stack), &services).await
    }
}
