//! Asks the nodes whether the containers of a deploy still run, just before the deploy succeeds.

use futures_util::future::join_all;
use swarmer_cluster::peers::inventory;
use swarmer_core::model::MemberStatus;
use swarmer_plan::deploys::confirmation::{Container, decide};
use swarmer_plan::deploys::rollout::RolloutStep;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::swarm::NODES;

use super::{Content, DeployError, Deploys};

impl Deploys {
    /// For a node whose agent does not answer, only Swarm's report counts.
    pub(super) async fn confirm_containers(
        &self,
        content: &Content,
        observation: &Observation,
        is_late: bool,
    ) -> Result<RolloutStep, DeployError> {
        let containers = Container::all(observation, |name| content.has_service(name));
        let state = self.store.state();
        let nodes = state.find(NODES)?.into_iter().flat_map(|all| all.nodes);
        let requests = nodes.filter_map(|(id, entry)| {
            let member = state.member(id)?;
            let there = containers
                .iter()
                .filter(|container| container.node() == entry.swarm);
            let ids: Vec<String> = there.map(|container| container.id().to_owned()).collect();
            let is_asked = member.status == MemberStatus::Alive && !ids.is_empty();
            is_asked.then(|| inventory::unconfirmed(&self.store, member, ids))
        });
        let requests: Vec<_> = requests.collect();
        let unconfirmed = join_all(requests).await.into_iter().flatten().collect();
        Ok(decide(&containers, &unconfirmed, is_late))
    }
}
