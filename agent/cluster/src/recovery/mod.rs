//! Recovers a cluster that has lost its quorum, and keeps this node in the newest epoch.
//! [`swarmer_plan::recovery`] decides.

mod exchange;
mod recover;
mod rollback;
mod watch;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterId, JsonVersion, Member, NodeId, Role};
use swarmer_core::state::epoch::{Epoch, RECOVERY, Recovery, epoch_of};
use swarmer_plan::facts;
use swarmer_plan::recovery::{AuthorStatus, Position, Reaction, has_removed_author, react};
use swarmer_runtime::disk::{DataDir, DiskError};
use swarmer_runtime::pki::{DataKey, PkiError, open, seal};
use swarmer_runtime::task::{Chain, Shutdown, clock};

use crate::local_node::LocalNode;
use crate::peers::connections::Peers;
use crate::peers::leader_client::LeaderClient;
use crate::raft::handle::Raft;
use crate::store::Store;
use crate::store::report::Report;

const FILE: &str = "epoch.json";
/// The file with the servers of a recovery that this server has heard of but not followed. This server asks them at its
/// next start.
const ELSEWHERE: &str = "recovered-elsewhere.json";
const VERSION: JsonVersion = JsonVersion::FIRST;
/// The purpose under which a recovery's proof is encrypted.
const PROOF: &str = "recovery";
/// A server that has seen no leader for this long is not just waiting for an election.
const NO_ELECTION: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("{0}")]
    Refused(String),
    #[error("cannot store the epoch")]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Record(#[from] swarmer_core::state::RecordError),
    #[error("cannot read or replace the Raft log")]
    Raft(#[from] std::io::Error),
}

/// A recovery as nodes store it and pass it on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Announcement {
    cluster: ClusterId,
    recovery: Recovery,
    /// The recovery, encrypted with the data key. Servers trust only this, so a worker cannot invent an epoch.
    proof: String,
}

/// The agent's components that a recovery uses.
pub struct Parts {
    pub node: Arc<LocalNode>,
    pub cluster: ClusterId,
    pub store: Arc<Store>,
    pub disk: DataDir,
    pub leader: Arc<LeaderClient>,
    pub peers: Arc<Peers>,
    pub report: Arc<Report>,
    /// Only servers have these.
    pub server: Option<(Raft, DataKey)>,
    /// The TLS configurations for RPC to a server, and to a worker.
    pub tls: (Arc<ClientConfig>, Arc<ClientConfig>),
}

pub struct Recoveries {
    parts: Parts,
    /// The newest recovery that this node has followed.
    known: Mutex<Option<Announcement>>,
    last_leader: Mutex<Option<Instant>>,
    /// Servers that other nodes have named. This node's state may be too old to list them.
    heard_of: Mutex<BTreeMap<NodeId, Member>>,
    /// The servers of a recovery that this server has not followed, as stored in [`ELSEWHERE`].
    elsewhere: Mutex<BTreeMap<NodeId, SocketAddr>>,
    /// Set when this server continues with its old quorum after a recovery elsewhere. It then admits no new node.
    pub is_superseded: AtomicBool,
    /// Held during `swarmer recover`.
    recovering: tokio::sync::Mutex<()>,
    /// This signal fires when the node must give up its membership and join again.
    pub rejoin: Shutdown,
}

impl Recoveries {
    /// Reads this node's epoch from its disk.
    pub fn open(parts: Parts) -> Result<Arc<Self>, DiskError> {
        let known: Option<Announcement> = parts.disk.read_versioned(FILE, VERSION)?;
        let known = known.filter(|known| known.cluster == parts.cluster);
        if let Some(known) = &known {
            parts.store.enter_epoch(known.recovery.clone());
        }
        // The file only adds addresses to ask, so a damaged one must not prevent the start.
        let elsewhere = parts.disk.read_versioned(ELSEWHERE, VERSION).ok().flatten();
        let this = Self {
            parts,
            known: Mutex::new(known),
            last_leader: Mutex::default(),
            heard_of: Mutex::default(),
            elsewhere: Mutex::new(elsewhere.unwrap_or_default()),
            is_superseded: AtomicBool::new(false),
            recovering: tokio::sync::Mutex::default(),
            rejoin: Shutdown::new(),
        };
        if this.parts.store.is_former(this.parts.node.id) {
            this.begin_rejoin("the cluster was recovered without this server");
        }
        this.follow_own_state();
        Ok(Arc::new(this))
    }

    fn raft(&self) -> Option<&Raft> {
        self.parts.server.as_ref().map(|(raft, _)| raft)
    }

    /// Follows the recovery that is recorded in this node's state, and returns the state's epoch. A restored server, or
    /// one that joined with an older version, has no other record of the recovery.
    fn follow_own_state(&self) -> Epoch {
        let store = &self.parts.store;
        let Ok(Some(recovery)) = store.state().find(RECOVERY) else {
            return Epoch::default();
        };
        let epoch = recovery.epoch;
        if epoch > store.epoch()
            && let Err(error) = self.announce(recovery).and_then(|own| self.follow(own))
        {
            tracing::error!("cannot follow the cluster's recovery: {}", Chain(&error));
        }
        epoch
    }

    fn announce(&self, recovery: Recovery) -> Result<Announcement, RecoveryError> {
        let server = self.parts.server.as_ref();
        let (_, key) = server.ok_or_else(|| refused("only a server can announce a recovery"))?;
        let proof = hex::encode(seal(key, PROOF, &RECOVERY.encode(&recovery)?)?);
        Ok(Announcement {
            cluster: self.parts.cluster,
            recovery,
            proof,
        })
    }

    fn is_genuine(&self, announcement: &Announcement, from: Role) -> bool {
        if announcement.cluster != self.parts.cluster {
            return false;
        }
        let Some((_, key)) = &self.parts.server else {
            return from == Role::Server;
        };
        let sealed = hex::decode(&announcement.proof).unwrap_or_default();
        let proved = open(key, PROOF, &sealed).ok();
        let proved = proved.and_then(|bytes| RECOVERY.decode(&bytes).ok());
        proved.as_ref() == Some(&announcement.recovery)
    }

    /// Reacts to the recovery that another node knows.
    fn hear(&self, announcement: Announcement) {
        let Parts { node, store, .. } = &self.parts;
        let recovery = &announcement.recovery;
        let last_leader = *self.last_leader.lock();
        let is_working =
            last_leader.is_some_and(|at| clock::now() - at < clock::scaled(NO_ELECTION));
        let state = store.state();
        let events = || state.events().iter().map(|event| &**event).collect();
        let author = AuthorStatus {
            is_former: store.is_former(recovery.node),
            is_fenced: state.is_fenced(recovery.node),
            index: state.index(),
            is_working,
            events: store.is_replica().then(events),
        };
        let position = Position {
            node: node.id,
            role: node.role,
            epoch: store.epoch(),
            has_log: self.raft().is_some_and(Raft::has_voters),
            is_working,
            has_removed_author: has_removed_author(recovery, &author),
        };
        let by = recovery.by.clone();
        match react(position, recovery) {
            Reaction::Ignore => {}
            Reaction::Report => {
                self.elsewhere.lock().clone_from(&recovery.kept);
                if !self.is_superseded.swap(true, Ordering::Relaxed)
                    && let Err(error) =
                        (self.parts.disk).write_versioned(ELSEWHERE, VERSION, &recovery.kept)
                {
                    tracing::warn!(
                        "cannot store the recovered cluster's addresses: {}",
                        Chain(&error)
                    );
                }
                self.parts.report.set(facts::RECOVERED_ELSEWHERE, by);
            }
            Reaction::SetAside => {
                self.elsewhere.lock().clear();
                let disk = &self.parts.disk;
                let stored = disk.write_versioned(FILE, VERSION, &announcement);
                if let Err(error) = stored.and_then(|()| disk.remove(ELSEWHERE)) {
                    tracing::warn!("cannot store the epoch: {}", Chain(&error));
                }
                self.begin_rejoin(&format!(
                    "the cluster was recovered on {by} without this server"
                ));
            }
            Reaction::Follow => {
                if let Err(error) = self.follow(announcement) {
                    tracing::error!("cannot follow the recovery on {by}: {}", Chain(&error));
                }
            }
        }
    }

    fn has_removed(&self, node: NodeId) -> bool {
        let store = &self.parts.store;
        store.state().is_fenced(node) || store.is_former(node)
    }

    fn begin_rejoin(&self, why: &str) {
        if !self.rejoin.is_begun() {
            tracing::warn!("{why}, so this node joins the cluster again");
            self.rejoin.begin();
        }
    }

    /// Enters the recovery's epoch, which closes all connections of the earlier one.
    fn follow(&self, announcement: Announcement) -> Result<(), RecoveryError> {
        let Parts { store, leader, .. } = &self.parts;
        let mut known = self.known.lock();
        let recovery = announcement.recovery.clone();
        if recovery.epoch <= store.epoch() {
            return Ok(());
        }
        (self.parts.disk).write_versioned(FILE, VERSION, &announcement)?;
        *known = Some(announcement);
        tracing::warn!(by = recovery.by, epoch = %recovery.epoch, "following the cluster's recovery");
        if let Some(raft) = self.raft() {
            raft.allow_elections(false);
        } else if recovery.epoch.number == store.epoch().number {
            // Reset the applied index, because two independent recoveries use the same Raft indexes.
            store.replace(store.state().as_ref().clone(), 0);
        }
        let servers = recovery.kept.clone().into_iter().chain(leader.candidates());
        leader.learn(
            servers
                .filter(|(id, _)| !recovery.former.contains_key(id))
                .collect(),
        );
        store.enter_epoch(recovery);
        self.parts.peers.forget_all();
        self.allow_elections();
        Ok(())
    }

    fn allow_elections(&self) {
        self.allow_elections_in(epoch_of(&self.parts.store.state()));
    }

    /// Allows elections only if the log belongs to the current epoch. A server with an older log must never lead.
    fn allow_elections_in(&self, log_epoch: Epoch) {
        if let Some(raft) = self.raft() {
            raft.allow_elections(log_epoch == self.parts.store.epoch());
        }
    }
}

fn refused(why: impl ToString) -> RecoveryError {
    RecoveryError::Refused(why.to_string())
}
