//! Which members can be reached from here: for when there is no leader to ask, and for a member that
//! died a moment ago and still has its lease.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::TcpStream;

use swarmer_core::model::ClusterStatus;
use swarmer_runtime::task::clock;

/// The measured round trip to slow servers is added to this.
const TIMEOUT: Duration = Duration::from_millis(700);

/// For each member, whether its RPC port takes a connection from here.
pub async fn answering(status: &ClusterStatus) -> Vec<bool> {
    let slow = status.slow_servers.as_ref();
    let round_trip = slow.and_then(|slow| slow.round_trips.values().copied().max());
    let timeout = clock::scaled(TIMEOUT) + Duration::from_millis(round_trip.unwrap_or(0));
    let probes = status.members.iter().map(|member| async move {
        let connect = TcpStream::connect((member.address.as_str(), member.ports.rpc));
        matches!(tokio::time::timeout(timeout, connect).await, Ok(Ok(_)))
    });
    join_all(probes).await
}
