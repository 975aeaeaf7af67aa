//! Which members can be reached from here: for when there is no leader to ask, and for a member that
//! died a moment ago and still has its lease.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::TcpStream;

use swarmer_core::model::MemberSummary;

const TIMEOUT: Duration = Duration::from_millis(700);

/// For each member, whether its RPC port takes a connection from here.
pub async fn answering(members: &[MemberSummary]) -> Vec<bool> {
    let probes = members.iter().map(|member| async move {
        let connect = TcpStream::connect((member.address.as_str(), member.ports.rpc));
        matches!(tokio::time::timeout(TIMEOUT, connect).await, Ok(Ok(_)))
    });
    join_all(probes).await
}
