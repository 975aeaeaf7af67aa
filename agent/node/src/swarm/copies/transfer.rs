//! Copies go from server to server over the RPC port.

use std::time::Duration;

use swarmer_cluster::peers::connections::Peers;
use swarmer_cluster::peers::leader_client::LeaderClient;
use swarmer_cluster::peers::messages::Open;
use swarmer_core::model::NodeId;
use swarmer_runtime::rpc::{FrameStream, RpcError};

use super::stored::StoredCopies;

const PART: usize = 256 * 1024;
/// For each part.
const SILENCE: Duration = Duration::from_secs(10);

/// Sends what one of these has with this digest. If none has it, the stream ends at once.
pub async fn serve(
    stored: &[StoredCopies],
    digest: &str,
    mut stream: FrameStream,
) -> Result<(), RpcError> {
    let mut found = stored
        .iter()
        .filter_map(|copies| copies.get(digest).ok().flatten());
    let sealed = found.next().unwrap_or_default();
    for part in sealed.chunks(PART) {
        stream.sink.send(part.to_vec()).await?;
    }
    stream.sink.close().await;
    Ok(())
}

pub(crate) async fn fetch(
    peers: &Peers,
    leader: &LeaderClient,
    server: NodeId,
    digest: &str,
    size: u64,
) -> Result<Vec<u8>, String> {
    let address = leader.address_of(server).ok_or("unknown server address")?;
    let open = Open::SwarmCopy(digest.to_owned());
    let stream = peers.stream_at(server, address, &open).await;
    let mut stream = stream.map_err(|error| error.to_string())?;
    let mut sealed = Vec::new();
    while (sealed.len() as u64) < size {
        let part = tokio::time::timeout(SILENCE, stream.source.next()).await;
        let part = part.map_err(|_| "the transfer timed out")?;
        sealed.extend_from_slice(&part.map_err(|_| "the server did not send the complete data")?);
    }
    Ok(sealed)
}
