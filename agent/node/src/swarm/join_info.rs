//! How a node learns what it needs to join the Swarm, and which services run there: servers read it
//! from their copy of the state, workers ask a server.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use swarmer_cluster::store::{Answer, Question, Store, StoreError};
use swarmer_core::model::{Member, NodeId};
use swarmer_core::state::{RecordError, State};
use swarmer_plan::spec::swarm::SwarmService;
use swarmer_plan::swarm::{COPY, JoinOffer, PAUSED, Records, SwarmCopy, services};
use swarmer_runtime::task::BoxError;

pub trait JoinInfo: Send + Sync + 'static {
    /// What this node needs to join; `None`: there is no Swarm to join yet.
    fn offer(&self) -> BoxFuture<'_, Result<Option<JoinOffer>, BoxError>>;
    /// The Swarm's services, as its managers know them.
    fn services(&self) -> BoxFuture<'_, Result<Vec<SwarmService>, BoxError>>;
}

/// For servers.
pub struct FromState {
    pub store: Arc<Store>,
    pub me: NodeId,
}

impl JoinInfo for FromState {
    fn offer(&self) -> BoxFuture<'_, Result<Option<JoinOffer>, BoxError>> {
        Box::pin(async { Ok(offer_to(&self.store.state(), self.me)?) })
    }

    fn services(&self) -> BoxFuture<'_, Result<Vec<SwarmService>, BoxError>> {
        Box::pin(async { Ok(services(&self.store.state())?) })
    }
}

/// For workers.
pub struct FromServer {
    pub store: Arc<Store>,
}

impl JoinInfo for FromServer {
    fn offer(&self) -> BoxFuture<'_, Result<Option<JoinOffer>, BoxError>> {
        Box::pin(async {
            match self.store.leader()?.ask(Question::SwarmJoin).await? {
                Answer::SwarmJoin(offer) => Ok(offer),
                _ => Err(unexpected_answer()),
            }
        })
    }

    fn services(&self) -> BoxFuture<'_, Result<Vec<SwarmService>, BoxError>> {
        Box::pin(async {
            match self.store.leader()?.ask(Question::SwarmServices).await? {
                Answer::SwarmServices(services) => Ok(services),
                _ => Err(unexpected_answer()),
            }
        })
    }
}

fn unexpected_answer() -> BoxError {
    StoreError::Unknown("unexpected response type".into()).into()
}

/// What the member `caller` needs to join; `None`: it is no member, or there is no Swarm yet.
pub fn offer_to(state: &State, caller: NodeId) -> Result<Option<JoinOffer>, RecordError> {
    if state.member(caller).is_none() {
        return Ok(None);
    }
    let address_of = |id| state.member(id).map(|member| member.address);
    Ok(Records::read(state)?.offer(caller, address_of))
}

/// The newest copy of the Swarm's state.
pub fn newest_copy(state: &State) -> Option<SwarmCopy> {
    state.find(COPY).ok()?
}

/// The Swarm's id of the node of the member with this name. Host names are not unique there: a dead
/// predecessor may be listed too.
pub fn swarm_node_named(state: &State, name: &str) -> Option<String> {
    let is_meant = |member: &&Arc<Member>| member.name.as_str().eq_ignore_ascii_case(name);
    let member = state.members().find(is_meant)?.id;
    let nodes = Records::read(state).ok()?.nodes?.value.nodes;
    nodes.get(&member).map(|entry| entry.swarm.clone())
}

/// A person has set this node's availability, so the agents do not change it back.
pub async fn forget_pause(store: &Store, node: &str) -> Result<(), BoxError> {
    let Some(mut paused) = Records::read(&store.state())?.paused else {
        return Ok(());
    };
    if paused.value.nodes.remove(node) {
        let put = PAUSED.put(Some(&paused.value), Some(paused.index))?;
        store.write(put).await?;
    }
    Ok(())
}
