//! `/v1/swarmer/audit`: lists the audit log.

use swarmer_core::model::duration;
use swarmer_http::base::read::Mode;
use swarmer_http::base::{Outcome, Problem, Reply, Request, parse_uint, stamp_contact};
use swarmer_plan::audit::storage::{self, Filter};
use swarmer_runtime::task::clock;

use crate::http::Api;

const DEFAULT_LIMIT: u64 = 200;

pub(crate) async fn list(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let filter = filter(&request)?;
    // The backlog is read first, so that an entry that is being stored is in at least one of the two.
    let backlog = api.audit().backlog();
    let mode = if request.query.has("stale") {
        Mode::Stale
    } else {
        api.store().linearize().await.map(|()| Mode::Default)?
    };
    let state = api.store().state();
    let entries = tokio::task::spawn_blocking(move || storage::list(&state, &backlog, &filter));
    let entries = entries.await.map_err(Problem::failed)??;
    Ok(stamp_contact(&api, mode, Reply::json(&entries)))
}

fn filter(request: &Request) -> Result<Filter, Problem> {
    let query = &request.query;
    let kind = query.some("kind").unwrap_or("changes");
    let limit = query.some("limit").map(parse_uint).transpose()?;
    let age = query.some("since").map(duration::parse).transpose();
    let age = age.map_err(|error| Problem::Bad(format!("invalid since: {error}")))?;
    Ok(Filter {
        kind: kind.parse().map_err(Problem::Bad)?,
        text: query.get("match").unwrap_or_default().to_owned(),
        since: age.map_or_default(|age| clock::unix_millis() - age),
        limit: usize::try_from(limit.unwrap_or(DEFAULT_LIMIT)).unwrap_or(usize::MAX),
    })
}
