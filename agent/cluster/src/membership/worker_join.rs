//! Joins a worker to the cluster, or a server that was removed while it was unreachable. The node asks every server
//! that it can find, until one admits it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use swarmer_api::credentials::NodeCredentials;
use swarmer_api::join_client::{JoinChannel, JoinError};
use swarmer_clouds::Sources;
use swarmer_runtime::pki::{Csr, PkiError, Token};
use swarmer_runtime::task::{Backoff, Shutdown};

use super::wait_reasons::{WaitReasons, WaitStatus};
use crate::local_node::LocalNode;

/// Asks the `known` servers and those from `sources`. Returns the node's credentials, or `None` if the agent stops.
pub async fn join(
    node: &LocalNode,
    token: &Token,
    (sources, known): (&Sources, &BTreeSet<SocketAddr>),
    waits: &WaitStatus,
    shutdown: &Shutdown,
) -> Result<Option<NodeCredentials>, PkiError> {
    let csr = Csr::new(&node.key, node.name.as_str())?;
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
    let mut reasons = WaitReasons::new(waits.clone());
    loop {
        let mut addresses = sources.addresses().await;
        addresses.extend(known);
        addresses.remove(&node.rpc());
        if addresses.is_empty() {
            reasons.add("the `join` setting did not resolve to any server address");
        }
        for address in addresses {
            let tried = async {
                let channel = JoinChannel::open(address, token, &csr, node.name.as_str()).await?;
                channel.join(node.member()).await
            };
            let tried = tokio::select! {
                () = shutdown.begun() => return Ok(None),
                tried = tried => tried,
            };
            match tried {
                Ok(credentials) => return Ok(Some(credentials)),
                Err(JoinError::Rpc(error)) => {
                    tracing::debug!(%address, %error, "the join request to a server address failed");
                    reasons.add("none of the servers in `join` answers");
                }
                // Discovery finds servers and workers.
                Err(JoinError::Worker { .. }) => {}
                Err(error) => reasons.add(&error.to_string()),
            }
        }
        reasons.publish();
        tokio::select! {
            () = shutdown.begun() => return Ok(None),
            () = tokio::time::sleep(backoff.next_delay()) => {}
        }
    }
}
