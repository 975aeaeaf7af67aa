//! The client side of a join: a connection on which both sides have proved that they know the
//! token.

use std::net::SocketAddr;
use std::time::Duration;

use swarmer_core::model::{Member, NodeId, Role};
use swarmer_core::state::epoch::Epoch;
use swarmer_plan::membership::bootstrap::{Proposal, ServerInfo};
use swarmer_plan::membership::returning::Readmission;
use swarmer_runtime::pki::proof::{self, Binding};
use swarmer_runtime::pki::{Csr, Token, join_client_config};
use swarmer_runtime::rpc::{self, Calls, RpcError};

use super::credentials::NodeCredentials;
use super::join_messages::{Description, JoinCall, JoinReply, Login, VERSION};
use crate::credentials::FounderBundle;
use crate::join_messages;

const DIAL: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_secs(5);
/// A join waits for a commit.
const JOIN: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(
        "{address} did not prove that it knows the {role} token: it is not a server of this cluster ({why})"
    )]
    Impostor {
        address: SocketAddr,
        role: Role,
        why: String,
    },
    #[error("{address} refused: {why}")]
    Refused { address: SocketAddr, why: String },
    #[error("{address} is a worker; give the address of a server")]
    Worker {
        address: SocketAddr,
        /// Whether it proved to be one of this cluster.
        proven: bool,
    },
    #[error("{address} sent a join message that this version cannot read")]
    Garbled { address: SocketAddr },
    #[error("cannot prepare the join request: {0}")]
    Prepare(String),
}

pub struct JoinChannel {
    address: SocketAddr,
    calls: Calls,
}

impl JoinChannel {
    pub async fn open(
        address: SocketAddr,
        token: &Token,
        csr: &Csr,
        name: &str,
    ) -> Result<Self, JoinError> {
        let config = join_client_config().map_err(|error| JoinError::Prepare(error.to_string()))?;
        let dialed = rpc::dial(address, config, DIAL).await?;
        let binding = Binding {
            exporter: dialed.exporter,
            version: VERSION,
            role: token.role(),
            token: token.id(),
            csr_hash: csr.hash(),
            name: name.to_owned(),
        };
        let channel = Self {
            address,
            calls: Calls::over(dialed),
        };
        let hello = JoinCall::Hello {
            version: VERSION,
            role: token.role(),
            token: token.id(),
            csr: csr.der().to_vec(),
            name: name.to_owned(),
        };
        let (mac, join_key, signature) = match channel.call(&hello, ANSWER).await? {
            JoinReply::Proof {
                mac,
                join_key,
                signature,
            } => (mac, join_key, signature),
            JoinReply::Worker { token: id, mac } => {
                let proof = (id, mac.as_slice());
                let proven = join_messages::is_proven(token, binding.exporter, csr, name, proof);
                return Err(JoinError::Worker { address, proven });
            }
            _ => return Err(JoinError::Garbled { address }),
        };
        let impostor = |why: String| JoinError::Impostor {
            address,
            role: token.role(),
            why,
        };
        let key = token.proof_key();
        proof::verify_server_mac(&key, &binding, &mac).map_err(|e| impostor(e.to_string()))?;
        if let Some(fingerprint) = token.join_fingerprint() {
            proof::verify_join_signature(&fingerprint, &join_key, &binding, &signature)
                .map_err(|error| impostor(error.to_string()))?;
        }
        let mine = proof::joiner_mac(&key, &binding).to_vec();
        match channel.call(&JoinCall::Prove(mine), ANSWER).await? {
            JoinReply::Welcome => Ok(channel),
            _ => Err(JoinError::Garbled { address }),
        }
    }

    pub fn is_closed(&self) -> bool {
        self.calls.is_closed()
    }

    /// Exchanges what the two servers are. A founder may get or give its credentials with it.
    pub async fn announce(
        &self,
        ours: ServerInfo,
        bundle: Option<FounderBundle>,
    ) -> Result<(ServerInfo, Option<FounderBundle>), JoinError> {
        let call = JoinCall::Announce(Box::new(ours), bundle.map(Box::new));
        match self.call(&call, ANSWER).await? {
            JoinReply::Announced(theirs, bundle) => Ok((*theirs, bundle.map(|bundle| *bundle))),
            _ => Err(self.garbled()),
        }
    }

    pub async fn promise(&self, proposal: Proposal) -> Result<(), JoinError> {
        match self.call(&JoinCall::Promise(proposal), ANSWER).await? {
            JoinReply::Promised => Ok(()),
            _ => Err(self.garbled()),
        }
    }

    pub async fn join(&self, member: Member) -> Result<NodeCredentials, JoinError> {
        match self.call(&JoinCall::Join(Box::new(member)), JOIN).await? {
            JoinReply::Joined(credentials) => Ok(*credentials),
            _ => Err(self.garbled()),
        }
    }

    pub async fn login(&self) -> Result<Login, JoinError> {
        match self.call(&JoinCall::Login, ANSWER).await? {
            JoinReply::LoggedIn(login) => Ok(*login),
            _ => Err(self.garbled()),
        }
    }

    pub async fn describe(&self) -> Result<Description, JoinError> {
        match self.call(&JoinCall::Describe, ANSWER).await? {
            JoinReply::Described(description) => Ok(*description),
            _ => Err(self.garbled()),
        }
    }

    pub async fn readmit(&self, node: NodeId, epoch: Epoch) -> Result<Readmission, JoinError> {
        match self.call(&JoinCall::Readmit(node, epoch), JOIN).await? {
            JoinReply::Readmission(answer) => Ok(answer),
            _ => Err(self.garbled()),
        }
    }

    fn garbled(&self) -> JoinError {
        JoinError::Garbled {
            address: self.address,
        }
    }

    async fn call(&self, call: &JoinCall, deadline: Duration) -> Result<JoinReply, JoinError> {
        let request = postcard::to_vec(call).map_err(|_| self.garbled())?;
        let answer = self.calls.call(request, deadline).await?;
        match postcard::from_bytes(&answer).map_err(|_| self.garbled())? {
            JoinReply::Refused(why) => Err(JoinError::Refused {
                address: self.address,
                why,
            }),
            reply => Ok(reply),
        }
    }
}
