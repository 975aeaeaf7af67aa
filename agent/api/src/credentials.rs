//! The files in the data directory that say which cluster this node belongs to, or how far it has got
//! with a bootstrap.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{CaRow, ClusterId, Genesis, JsonVersion, Name, NodeId};
use swarmer_plan::membership::bootstrap::BootstrapState;
use swarmer_runtime::disk::{DataDir, DiskError};

/// The node's private key, PKCS#8 DER.
pub const NODE_KEY: &str = "node.key";
const RAFT: &str = "raft";
pub const CREDENTIALS: &str = "credentials.json";
/// An empty file that exists while `swarmer restore` writes the data directory.
pub const RESTORING: &str = "restoring";
const BOOTSTRAP: &str = "bootstrap.json";
const FORMER: &str = "former-nodes.json";
const FOUNDER: &str = "founder.json";
const REJOIN: &str = "rejoin.json";
const STARTED: &str = "raft-started.json";
const VERSION: JsonVersion = JsonVersion::FIRST;

/// A member's credentials. A server's contain the cluster's secrets: only the agent may read the
/// file.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeCredentials {
    /// The directory may have become another node's since.
    pub node: NodeId,
    pub cluster: ClusterId,
    /// Stack and data center; the config must name the same.
    pub place: (Name, Name),
    /// This node's certificate, PEM.
    pub certificate: String,
    /// The CA's certificate, PEM.
    pub ca: String,
    /// The servers' last known addresses.
    pub servers: BTreeMap<NodeId, SocketAddr>,
    /// `None` on workers.
    pub server: Option<ServerSecrets>,
}

/// What only servers have: enough to sign certificates without any other server.
#[derive(Clone, Serialize, Deserialize)]
pub struct ServerSecrets {
    /// The key that decrypts the CA.
    pub data_key: [u8; 32],
    pub authority: CaRow,
    /// On a founder: the cluster's first command.
    pub genesis: Option<Genesis>,
}

impl std::fmt::Debug for NodeCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCredentials")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// How far this server has got with a bootstrap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub node: NodeId,
    pub state: BootstrapState,
    /// Bootstraps that it has given up, and never takes part in again.
    pub abandoned: BTreeSet<ClusterId>,
}

impl Record {
    /// Whether this server has that cluster's credentials. It cannot give up the bootstrap any more
    /// then.
    pub fn has_credentials(&self, cluster: ClusterId) -> bool {
        match &self.state {
            BootstrapState::Member(member) => *member == cluster,
            BootstrapState::Founder(proposal) => proposal.cluster == cluster,
            BootstrapState::Blank | BootstrapState::Promised(_) => false,
        }
    }
}

/// The credentials on disk; `None`: this node was never a member.
pub fn load(disk: &DataDir) -> Result<Option<NodeCredentials>, DiskError> {
    let credentials: Option<NodeCredentials> = disk.read_versioned(CREDENTIALS, VERSION)?;
    Ok(credentials.filter(|credentials| credentials.node == disk.node_id()))
}

/// Whether `swarmer restore` has begun and has not written the credentials yet. An agent must not start then,
/// because it could create a new cluster beside the restored Swarm.
pub fn is_being_restored(disk: &DataDir) -> bool {
    disk.path(RESTORING).exists() && !disk.path(CREDENTIALS).exists()
}

/// Durable when it returns, like all `save` functions here.
pub fn save(disk: &DataDir, credentials: &NodeCredentials) -> Result<(), DiskError> {
    disk.write_versioned(CREDENTIALS, VERSION, credentials)
}

pub fn load_record(disk: &DataDir) -> Result<Record, DiskError> {
    let record: Option<Record> = disk.read_versioned(BOOTSTRAP, VERSION)?;
    let node = disk.node_id();
    let record = record.filter(|record| record.node == node);
    Ok(record.unwrap_or_else(|| Record {
        node,
        ..Record::default()
    }))
}

pub fn save_record(disk: &DataDir, record: &Record) -> Result<(), DiskError> {
    disk.write_versioned(BOOTSTRAP, VERSION, record)
}

/// Keeps a founder's credentials until its cluster has started.
pub fn save_founder_bundle(disk: &DataDir, bundle: &FounderBundle) -> Result<(), DiskError> {
    disk.write_versioned(FOUNDER, VERSION, bundle)
}

pub fn load_founder_bundle(disk: &DataDir) -> Result<Option<FounderBundle>, DiskError> {
    disk.read_versioned(FOUNDER, VERSION)
}

/// The raft directory of this node, created if raft starts for the first time. A file beside it says
/// that raft has started, so that a lost directory is not taken for a first start (R2).
pub fn start_raft(disk: &DataDir) -> Result<PathBuf, DiskError> {
    let directory = disk.directory(&raft_directory(disk.node_id()))?;
    disk.write_versioned(STARTED, VERSION, &disk.node_id())?;
    Ok(directory)
}

/// Whether this node's raft directory is lost. The node may have cast votes and acknowledged writes
/// that it no longer knows of, so it must not take part in raft under its id again (R2).
pub fn has_lost_raft(disk: &DataDir) -> Result<bool, DiskError> {
    let node = disk.node_id();
    let started: Option<NodeId> = disk.read_versioned(STARTED, VERSION)?;
    Ok(started == Some(node) && !disk.path(&raft_directory(node)).is_dir())
}

fn raft_directory(node: NodeId) -> String {
    format!("{RAFT}/{node}")
}

/// The ids that nodes with this data directory had before.
pub fn load_former(disk: &DataDir) -> Result<BTreeSet<NodeId>, DiskError> {
    Ok(disk.read_versioned(FORMER, VERSION)?.unwrap_or_default())
}

/// Gives up this node's id: it has left its cluster, or its bootstrap went on without it. The old
/// id is remembered, since other servers may wait for it.
pub fn forget(disk: &DataDir) -> Result<(), DiskError> {
    let mut former = load_former(disk)?;
    former.insert(disk.node_id());
    disk.write_versioned(FORMER, VERSION, &former)?;
    disk.forget_node(&[CREDENTIALS, BOOTSTRAP, FOUNDER, STARTED, RAFT, NODE_KEY])
}

/// Like [`forget`], for a node that must join the cluster of these servers, and must never form a new one.
pub fn prepare_rejoin(disk: &DataDir, servers: &BTreeSet<SocketAddr>) -> Result<(), DiskError> {
    disk.write_versioned(REJOIN, VERSION, servers)?;
    forget(disk)
}

/// The servers of [`prepare_rejoin`], until [`end_rejoin`] is called.
pub fn load_rejoin(disk: &DataDir) -> Result<Option<BTreeSet<SocketAddr>>, DiskError> {
    disk.read_versioned(REJOIN, VERSION)
}

pub fn end_rejoin(disk: &DataDir) -> Result<(), DiskError> {
    if disk.path(REJOIN).exists() {
        disk.remove(REJOIN)
    } else {
        Ok(())
    }
}

/// Like [`prepare_rejoin`], but keeps the Raft directory under another name, which it returns.
pub fn set_aside(disk: &DataDir, servers: &BTreeSet<SocketAddr>) -> Result<PathBuf, DiskError> {
    let aside = format!("raft-before-recovery-{}", disk.node_id());
    disk.rename(RAFT, &aside)?;
    prepare_rejoin(disk, servers)?;
    Ok(disk.path(&aside))
}

/// What a founder starts its cluster with.
#[derive(Clone, Serialize, Deserialize)]
pub struct FounderBundle {
    pub genesis: Genesis,
    /// The key that decrypts the CA.
    pub data_key: [u8; 32],
    /// This founder's certificate, PEM.
    pub certificate: String,
}
