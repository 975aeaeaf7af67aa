//! Handles a member that restarts at another address (safety.md R12). The member first makes sure that its data
//! directory is not a copy of one that is still in use. Then it reports its new address to the cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmer_api::credentials::NodeCredentials;
use swarmer_core::model::{KeyFingerprint, Member, NodeId, Op, Reply, Topic};
use swarmer_plan::membership::new_address::{AddressInput, Verdict, judge, updated};
use swarmer_runtime::pki::{PkiError, addresses_of_pem, join_client_config, key_of};
use swarmer_runtime::rpc;
use swarmer_runtime::task::{Backoff, RepeatedLog, Shutdown, clock};

use super::wait_reasons::WaitReasons;
use crate::local_node::LocalNode;
use crate::peers::connections::{Peers, PeersError};
use crate::peers::leader_client::LeaderClient;
use crate::peers::messages::{Call, CallReply, Moved};
use crate::store::{Store, StoreError};

const DIAL: Duration = Duration::from_millis(1500);
/// The timeout for reporting an address. The server probes the old and the new address, and commits the change.
const CALL: Duration = Duration::from_secs(8);
/// How often an agent with a copied data directory reports itself to the cluster.
const REPORT: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    Refused(String),
}

/// Returns the key of the agent that answers at an RPC address, or `None` if none answers. An agent presents its key on
/// every join connection, even before it has joined a cluster itself.
pub(super) async fn key_at(address: SocketAddr) -> Option<KeyFingerprint> {
    let config = join_client_config().ok()?;
    let dialed = rpc::dial(address, config, clock::scaled(DIAL)).await.ok()?;
    key_of(dialed.certificates.first()?).ok()
}

/// On a server: verifies what a member's agent reports about itself, and writes it into the member's row.
pub async fn accept(store: &Store, now: &Member) -> Result<Moved, MoveError> {
    store.linearize().await?;
    let state = store.state();
    let refuse = |why: String| Err(MoveError::Refused(why));
    let Some(member) = state.member(now.id) else {
        return refuse(format!("{} is not a member of the cluster", now.name));
    };
    let old = member.rpc();
    let new = now.rpc();
    let (at_old, at_new) = if old == new {
        (None, None)
    } else {
        tokio::join!(key_at(old), key_at(new))
    };
    let name = &member.name;
    match judge(&AddressInput {
        member,
        now,
        at_old,
        at_new,
    }) {
        Verdict::Accept => {
            let row = updated(member, now);
            match store.write(Op::MemberJoin(Box::new(row))).await? {
                Reply::Refused(refusal) => return refuse(refusal.to_string()),
                _ if old != new => {
                    tracing::info!(node = %name, from = %old, to = %new, "a member's address changed");
                }
                _ => {}
            }
            Ok(Moved::Accepted)
        }
        Verdict::RunsTwice => {
            tracing::warn!(node = %name, one = %old, other = %new, "two agents are running as the same node because its data directory was copied: stop the agent that uses the copy");
            Ok(Moved::RunsTwice)
        }
        Verdict::NoLease => refuse(format!(
            "another process still holds the lease of node {name}"
        )),
        Verdict::NotThere => refuse(format!("{name} does not answer at {new}")),
    }
}

/// Reports this node's address to the first server that answers.
async fn report_address(
    node: &LocalNode,
    peers: &Arc<Peers>,
    servers: impl IntoIterator<Item = (NodeId, SocketAddr)>,
) -> Result<Moved, String> {
    let call = Call::Moved(Box::new(node.member()));
    let mut failure = "this node does not know the address of any server".to_owned();
    for (server, address) in servers {
        match peers.call_at(server, address, &call, CALL).await {
            Ok(CallReply::Moved(moved)) => return Ok(moved),
            Ok(_) => failure = format!("{address} sent an unexpected response type"),
            Err(PeersError::Refused(why)) => return Err(why.to_string()),
            Err(error) => failure = error.to_string(),
        }
    }
    Err(failure)
}

/// Checks that this node's data directory is not a copy of one that is in use. It is a copy if the node's address
/// differs from the one in its certificate, and its key still answers at the old address.
///
/// A copy lacks what the original has acknowledged since, and two servers with one ID could vote twice (R2). So for a
/// copy, this function waits until the shutdown, even if the original stops, and returns `false`.
pub async fn is_alone(
    node: &LocalNode,
    credentials: &NodeCredentials,
    peers: &Arc<Peers>,
    mut reasons: WaitReasons,
    shutdown: &Shutdown,
) -> Result<bool, PkiError> {
    let named = addresses_of_pem(&credentials.certificate)?;
    let Some(before) = named.first().filter(|_| !named.contains(&node.address)) else {
        return Ok(true);
    };
    let before = SocketAddr::new(*before, node.ports.rpc);
    tracing::info!(%before, now = %node.rpc(), "this node's address has changed");
    if key_at(before).await != Some(node.key.fingerprint()) {
        return Ok(true);
    }
    reasons.add(&format!(
        "this data directory is a copy of the one that is in use at {before}: start this agent with an empty data directory"
    ));
    reasons.publish();
    loop {
        let servers = credentials.servers.iter().map(|(id, at)| (*id, *at));
        let others = servers.filter(|(id, _)| *id != node.id);
        if let Err(error) = report_address(node, peers, others).await {
            tracing::debug!(
                error,
                "cannot report this node's new address to the cluster"
            );
        }
        tokio::select! {
            () = shutdown.begun() => return Ok(false),
            () = tokio::time::sleep(REPORT) => {}
        }
    }
}

/// Keeps this node's member row up to date with the agent's address, ports and version.
pub struct Announcer {
    pub node: Arc<LocalNode>,
    pub store: Arc<Store>,
    pub leader: Arc<LeaderClient>,
    pub peers: Arc<Peers>,
}

impl Announcer {
    /// Runs until `shutdown`; fails if the node's disk is in use elsewhere.
    pub async fn run(self, shutdown: Shutdown) -> Result<(), String> {
        let members = self.store.watch(vec![Topic::Members]);
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
        let mut log = RepeatedLog::default();
        let mut failures = 0;
        loop {
            let pause = if self.is_known() {
                backoff.reset();
                failures = 0;
                Duration::MAX
            } else {
                match self.announce().await {
                    Ok(Moved::Accepted) => {}
                    Ok(Moved::RunsTwice) => {
                        return Err("this node is also running at its old address, with a copy of the same data directory".into());
                    }
                    // The first failures are expected: the previous agent process may still hold the lease.
                    Err(why) => {
                        failures += 1;
                        if failures > 5 && log.is_due(&why) {
                            tracing::warn!(
                                why,
                                "still cannot report this node's new address to the cluster"
                            );
                        }
                    }
                }
                backoff.next_delay()
            };
            tokio::select! {
                () = shutdown.begun() => return Ok(()),
                () = members.changed(), if pause == Duration::MAX => {}
                () = tokio::time::sleep(pause), if pause != Duration::MAX => {}
            }
        }
    }

    /// Whether this node's member row is up to date. Also true until the node has received its row.
    fn is_known(&self) -> bool {
        let state = self.store.state();
        let now = self.node.member();
        let row = state.member(self.node.id);
        row.is_none_or(|row| updated(row, &now) == **row)
    }

    async fn announce(&self) -> Result<Moved, String> {
        if self.store.contact().leader == Some(self.node.id) {
            let own = accept(&self.store, &self.node.member()).await;
            return own.map_err(|error| error.to_string());
        }
        let others = self.leader.candidates().into_iter();
        let others = others.filter(|(id, _)| *id != self.node.id);
        report_address(&self.node, &self.peers, others).await
    }
}
