//! Snapshots of the cluster's state, in an archive that Consul's tools can read, and of the Swarm's state.

use swarmer_api::archive::{self, ArchiveError};
use swarmer_cluster::snapshot_restore;
use swarmer_core::model::Requester;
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
    let archive = blocking(move || archive::pack(&state.saved(), index, 0)).await?;
    let reply = Reply {
        body: archive.into(),
        ..Reply::empty()
    };
    Ok(stamp_contact(&api, mode, reply)
        .with("content-type", ARCHIVE)
        .with("x-consul-index", index.max(1).to_string()))
}

pub(crate) async fn restore(api: Api, mut request: Request) -> Outcome {
    api.check_dc(&request)?;
    api.parts().authority()?;
    // The archive is freed as soon as it is unpacked.
    let body = std::mem::take(&mut request.body);
    let (meta, encoded) = blocking(move || archive::unpack_encoded(&body)).await?;
    let by = Requester::Operator(request.caller.operator());
    snapshot_restore::restore(api.store(), by, encoded).await?;
    tracing::warn!(index = meta.index, "restored a snapshot");
    Ok(Reply::empty())
}

/// Packing or unpacking a large archive on the runtime's threads would delay Raft's heartbeats.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(Problem::failed)?.map_err(Problem::failed)
}

/// A gzipped tar of a manager's directory.
pub(crate) async fn swarm_copy(api: Api) -> Outcome {
    let newest = swarm::newest_copy(&api.store().state());
    let packed = match (api.parts().server(), newest) {
        (Ok(server), Some(newest)) => server.swarm_copies.read(&newest.digest),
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
