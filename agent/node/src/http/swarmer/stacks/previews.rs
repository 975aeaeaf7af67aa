//! `/v1/swarmer/previews/NAME`: removes a preview, and with `purge` deletes what only it owns (safety.md, T15).
//! The records go last, so that an interrupted request can be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_http::base::{Outcome, Problem, Reply, Request};
use swarmer_plan::access::previews::claimed_by;
use swarmer_plan::deploys::project::{PROJECTS, RemovedPreview};
use swarmer_plan::deploys::variables::is_new_stack;
use swarmer_plan::policy::{Kind, OWNERS};
use swarmer_plan::proxy::BY_HAND;
use swarmer_runtime::task::{Chain, clock};

use super::projects::other_declarer;
use super::{name, remove_stack};
use crate::http::Api;
use crate::http::swarmer::volumes::forget_backups;
use crate::proxy::{self, ProxyCommands};
use crate::volumes::{backup_state, discard, pinning};

/// How long the routes of a removed service may remain in the cluster's state.
const ROUTES_END_WITHIN: Duration = Duration::from_secs(15);

pub(crate) async fn remove(api: Api, request: Request) -> Outcome {
    let (stack, deploys) = (name(&api, &request).await?, api.parts().deploys()?);
    if request.caller.grant.is_some() {
        request.caller.pattern().ok_or_else(|| Problem::Denied("Permission denied: removing a stack requires operator access, or the deployer token of a preview".to_owned()))?;
        Box::pin(deploys.check_removal(stack)).await?;
    }
    let runs = deploys.present(stack).await?.command.is_some();
    let mut answer = RemovedPreview::default();
    let is_claimed = claimed_by(&api.store().state(), stack).is_some();
    if !is_claimed && (runs || !is_new_stack(&api.store().state(), stack)) {
        return Err(Problem::Bad(format!(
            "{stack} is not a preview, because no token with a pattern has created it: use `swarmer down --volumes`"
        )));
    }
    deploys.record_removal(stack).await?;
    if !is_claimed {
        return Ok(Reply::json(request.pretty(), &answer));
    }
    answer.removed = match remove_stack(&api, &request, stack, true).await {
        Err(Problem::Missing(_)) => Vec::new(),
        removed => removed?,
    };
    if request.query.has("purge") {
        answer.report = Box::pin(purge(&api, stack)).await?;
    }
    Ok(Reply::json(request.pretty(), &answer))
}

async fn purge(api: &Api, stack: &str) -> Result<Vec<String>, Problem> {
    let (state, engine, mut report) = (api.store().state(), api.parts().manager()?, Vec::new());
    let (owners, _) = OWNERS.read_or_default(&state)?;
    let created = owners.created_by_deployers(stack, Kind::Volume);
    let services = engine.services_with_volumes(|_| false).await?;
    for volume in PROJECTS.named(stack).read_or_default(&state)?.0.volumes {
        let is_shared = other_declarer(&state, stack, &volume).is_some()
            || services.iter().any(|one| one.uses(&volume));
        report.push(match created.contains(&volume) && !is_shared {
            true => Box::pin(delete_volume(api, stack, &volume)).await?,
            false => format!(
                "Volume {volume} is kept, because it does not belong to this preview alone."
            ),
        });
    }
    let mut kept = Vec::new();
    if let Ok(images) = api.parts().images() {
        kept = images.purge(stack, engine.wanted_images().await?).await?;
    }
    report.extend(
        kept.iter()
            .map(|name| format!("An image in {name} is kept, because another stack uses it.")),
    );
    delete_certificates(api, &owners.created_by_deployers(stack, Kind::Host)).await?;
    api.parts()
        .deploys()?
        .forget_preview(stack, !kept.is_empty())
        .await?;
    report.push(format!(
        "The images, certificates and history of {stack} were deleted."
    ));
    Ok(report)
}

async fn delete_volume(api: &Api, stack: &str, name: &str) -> Result<String, Problem> {
    let (store, engine) = (&api.shared_store(), api.parts().manager()?);
    let failed = |error| {
        Problem::Failed(format!(
            "cannot delete volume {name}: {}. Run the command again when that is fixed",
            Chain(&error)
        ))
    };
    Box::pin(discard::discard(store, engine, name, &mut Vec::new()))
        .await
        .map_err(failed)?;
    Box::pin(discard::delete(store, engine, name))
        .await
        .map_err(failed)?;
    let volume = pinning::read(store)
        .await?
        .unpinned
        .remove(name)
        .unwrap_or_default();
    let is_held = !backup_state::read(store)?
        .of(name, &volume)
        .health
        .held
        .is_empty();
    let text = if is_held || !volume.repository.is_own() {
        format!(
            "Volume {name} was deleted. Its backups are held or outside the cluster, so they and their key stay until `swarmer volume forget {name}`."
        )
    } else {
        forget_backups(api, name).await?;
        format!("Volume {name} and its backups were deleted.")
    };
    api.parts().deploys()?.forget_volume(stack, name).await?;
    Ok(text)
}

/// `routes` are host names with their paths. Uploaded certificates stay, and so do those that are still in use.
async fn delete_certificates(api: &Api, routes: &BTreeSet<String>) -> Result<(), Problem> {
    let (node, store, authority) = (api.node(), api.store(), api.parts().authority()?);
    let (inventory, deadline) = (
        || proxy::inventory(&store.state(), node),
        clock::now() + ROUTES_END_WITHIN,
    );
    for host in routes.iter().filter_map(|route| route.split('/').next()) {
        while inventory()?.wanted.contains(host) && clock::now() < deadline {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let all = inventory()?;
        if !all.is_in_use(host)
            && all
                .certificates
                .get(host)
                .is_some_and(|one| one.by != BY_HAND)
        {
            ProxyCommands {
                node,
                store,
                authority,
            }
            .remove(host, true)
            .await?;
        }
    }
    Ok(())
}
