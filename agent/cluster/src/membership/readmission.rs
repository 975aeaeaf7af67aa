//! While a member cannot reach the leader, it asks the servers whether it was removed, and whether it may join again
//! (safety.md, T14). The question uses the join protocol, which proves that the node's token is still valid before
//! the node gives up its identity, and which works with an expired certificate.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use swarmer_api::credentials;
use swarmer_api::join_client::{JoinChannel, JoinError};
use swarmer_clouds::Sources;
use swarmer_core::model::NodeId;
use swarmer_core::state::epoch::Epoch;
use swarmer_plan::membership::returning::{ABSENT, Readmission, has_authority};
use swarmer_plan::swarm::node_settings::NODE_SETTINGS;
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::pki::{Csr, Token};
use swarmer_runtime::task::{Backoff, clock};
use tokio::sync::watch;

use crate::local_node::LocalNode;
use crate::store::Store;

const TICK: Duration = Duration::from_secs(2);
/// After this long without a leader, the node asks even if no server has reported its removal.
const LEADERLESS: Duration = Duration::from_secs(15);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Each refusal is logged by the server, and rarely changes.
const AFTER_A_REFUSAL: Duration = Duration::from_secs(300);
const BARRED: &str = "An operator has removed the node, another node has replaced it, or a version before 0.4.0 has removed it.";

pub struct ReadmissionRequest {
    pub node: Arc<LocalNode>,
    pub store: Arc<Store>,
    pub disk: DataDir,
    pub token: watch::Receiver<Option<Token>>,
    pub sources: Sources,
}

impl ReadmissionRequest {
    /// Returns the addresses of servers once one of them has allowed this node to join again.
    #[must_use]
    pub fn granted(self) -> BoxFuture<'static, BTreeSet<SocketAddr>> {
        Box::pin(async move {
            let (mut led, mut pauses) = (clock::now(), Backoff::new(TICK, LONGEST_PAUSE));
            loop {
                tokio::time::sleep(clock::on_beat(TICK)).await;
                if self.store.contact().leader.is_some() {
                    led = clock::now();
                    pauses.reset();
                    continue;
                }
                if self.store.removal().is_none() && clock::now() - led < LEADERLESS {
                    continue;
                }
                let (servers, answers) = self.ask().await;
                let has = |wanted| {
                    answers
                        .iter()
                        .any(|one| one.as_ref().is_ok_and(|one| *one == wanted))
                };
                let refusal = answers.iter().find_map(|one| match one {
                    Err(JoinError::Refused { why, .. }) => Some(why),
                    _ => None,
                });
                let pause = match refusal {
                    _ if has(Readmission::Granted) => return servers,
                    _ if has(Readmission::Barred) => {
                        tracing::error!(
                            "this node was removed from the cluster, and does not join it again"
                        );
                        self.store.note_removal(BARRED);
                        return std::future::pending().await;
                    }
                    Some(why) if !has(Readmission::Unknown) && self.store.removal().is_some() => {
                        tracing::error!(
                            "this node was removed from the cluster, and cannot join it again: {why}"
                        );
                        self.store
                            .note_removal(&format!("The servers do not readmit the node: {why}."));
                        AFTER_A_REFUSAL
                    }
                    _ => pauses.next_delay(),
                };
                tokio::time::sleep(pause).await;
            }
        })
    }

    /// A node that has never been a member, or has no token, asks nobody.
    async fn ask(&self) -> (BTreeSet<SocketAddr>, Vec<Result<Readmission, JoinError>>) {
        let (node, token) = (&self.node, self.token.borrow().clone());
        let (Some(token), Ok(Some(credentials)), Ok(csr)) = (
            token,
            credentials::load(&self.disk),
            Csr::new(&node.key, node.name.as_str()),
        ) else {
            return (BTreeSet::new(), Vec::new());
        };
        let mut servers = self.sources.addresses().await;
        servers.extend(credentials.servers.values());
        servers.remove(&node.rpc());
        let mut questions = Vec::new();
        for &server in &servers {
            let (token, csr) = (&token, &csr);
            questions.push(async move {
                JoinChannel::open(server, token, csr, node.name.as_str())
                    .await?
                    .readmit(node.id, self.store.epoch())
                    .await
            });
        }
        let answers = join_all(questions).await;
        (servers, answers)
    }
}

/// A server's answer. `None`: it has no quorum.
pub(super) async fn answer(store: &Store, node: NodeId, epoch: Epoch) -> Option<Readmission> {
    if !store.state().is_fenced(node) || !has_authority(store.epoch(), epoch) {
        return Some(Readmission::Unknown);
    }
    store.linearize().await.ok()?;
    let (state, record) = (store.state(), NODE_SETTINGS.named(&node.to_string()));
    let answer = ABSENT
        .read_or_default(&state)
        .ok()?
        .0
        .readmission(&state, node);
    if let (Readmission::Granted, Ok((Some(mut settings), _))) = (answer, record.read(&state)) {
        settings.is_returning = true;
        store
            .write(record.put(Some(&settings), None).ok()?)
            .await
            .ok()?;
    }
    Some(answer)
}
