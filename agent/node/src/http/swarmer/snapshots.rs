//! Snapshots of the cluster's state, in an archive that Consul's tools can read, and of the Swarm's state.

use swarmer_api::archive;
use swarmer_core::model::Op;
use swarmer_http::base::read::Mode;
use swarmer_http::base::{Outcome, Problem, Reply, Request, prepare_read, stamp_contact};

use crate::http::Api;
use crate::swarm;

const ARCHIVE: &str = "application/x-gzip";

/// Saves the state without its internal entries. Without `?stale`, the snapshot has every acknowledged write.
pub(crate) async fn save(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let mode = prepare_read(&api, &request).await?;
    if mode == Mode::Stale {
        // A worker, or a server that has not read its log yet, would save an empty snapshot.
        api.parts().authority()?;
    }
    let (state, index) = api.store().state_at();
    let archive = archive::pack(&state.saved(), index, 0);
    let reply = Reply {
        body: archive.map_err(Problem::failed)?.into(),
        ..Reply::empty()
    };
    Ok(stamp_contact(&api, mode, reply)
        .with("content-type", ARCHIVE)
        .with("x-consul-index", index.max(1).to_string()))
}

pub(crate) async fn restore(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let (meta, saved) = archive::unpack(&request.body).map_err(Problem::failed)?;
    let done = api.act(&request, Op::Restore(Box::new(saved))).await?;
    tracing::warn!(index = meta.index, "restored a snapshot");
    Ok(done)
}

/// A gzipped tar of a manager's directory.
pub(crate) async fn swarm_copy(api: Api) -> Outcome {
    let newest = swarm::newest_copy(&api.store().state());
    let packed = match (api.parts().swarm_copies.get(), newest) {
        (Some(stored), Some(newest)) => stored.read(&newest.digest),
        _ => Ok(None),
    };
    let packed = packed.map_err(Problem::failed)?;
    let missing = "this node has no snapshot of the Swarm's state: send the request to a server";
    let reply = Reply {
        body: packed.ok_or(Problem::Missing(missing.into()))?.into(),
        ..Reply::empty()
    };
    Ok(reply.with("content-type", ARCHIVE))
}
