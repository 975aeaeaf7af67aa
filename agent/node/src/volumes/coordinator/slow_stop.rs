//! Lets a service start when the container that it waits for has ended (safety.md, V5).

use swarmer_cluster::peers::inventory;
use swarmer_plan::spec::pins::ServiceVolumes;
use swarmer_plan::spec::slow_stop::awaited;
use swarmer_plan::swarm::Nodes;

use super::Coordinator;
use crate::volumes::error::Result;
use crate::volumes::survey::is_reachable;

impl Coordinator {
    pub(super) async fn end_waits(&mut self, members: &Nodes, services: &[ServiceVolumes]) {
        self.awaits_stop = services.iter().any(|service| service.awaits_stop);
        for service in services.iter().filter(|service| service.awaits_stop) {
            if let Err(error) = self.end_wait(members, &service.name).await {
                tracing::warn!(service = service.name, %error, "cannot start the service after its previous container");
            }
        }
    }

    async fn end_wait(&self, members: &Nodes, name: &str) -> Result {
        let engine = &self.context.engine;
        let store = &self.context.store;
        let found = engine.editable_service(name).await?;
        let writers = engine.writers(found.spec()).await?;
        let state = store.state();
        let awaited = awaited(found.spec().template().0);
        let Some((node, container)) =
            awaited.filter(|_| writers.of(&found, found.spec()).is_none())
        else {
            return Ok(());
        };
        // Swarm forgets a stopping task whose service was scaled to 0, so the node's agent is asked too.
        if let Some((id, _)) = members.nodes.iter().find(|(_, entry)| entry.swarm == node)
            && let Some(member) = state.member(*id)
            && is_reachable(&state, *id)
            && inventory::unconfirmed(store, member, vec![container.to_owned()])
                .await
                .is_empty()
        {
            return Ok(());
        }
        Ok(engine.end_wait(&found).await?)
    }
}
