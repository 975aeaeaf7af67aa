//! Finishes or restarts the services that may be one-off commands, as [`supervision`] decides.
//!
//! The loop runs on every manager. It needs no election, because each write is valid for one version of a service.

use std::sync::Arc;
use std::time::Duration;

use swarmer_plan::deploys::supervision;
use swarmer_plan::spec::labels::MAY_FINISH;
use swarmer_plan::stacks::observation::Observation;
use swarmer_runtime::task::{Looper, Next, Shutdown, clock};

use super::Deploys;
use crate::docker::{EngineError, Filter, LocalEngine};
use crate::swarm::activity::SwarmActivity;

const TICK: Duration = Duration::from_secs(3);
/// Swarm restarts a service with the restart condition `any` after 5 s.
const WHILE_RACING: Duration = Duration::from_secs(1);

pub(crate) struct Supervisor {
    engine: Arc<LocalEngine>,
    deploys: Arc<Deploys>,
    activity: SwarmActivity,
    /// The last round has left nothing to do.
    is_settled: bool,
    is_racing: bool,
}

impl Supervisor {
    pub(crate) async fn run(engine: Arc<LocalEngine>, deploys: Arc<Deploys>, shutdown: Shutdown) {
        let mut this = Self {
            engine,
            deploys,
            activity: SwarmActivity::default(),
            is_settled: false,
            is_racing: false,
        };
        let round = async move || {
            // An engine that is not a working manager is reported elsewhere.
            if let Err(error) = this.watch().await {
                tracing::debug!(%error, "cannot check whether one-off services have ended");
            }
            tokio::time::sleep(this.engine.latency().rest()).await;
            Ok(if this.is_racing {
                Next::After(WHILE_RACING)
            } else {
                Next::OnTick
            })
        };
        Looper::new("one-off services", TICK, &shutdown)
            .repeat_cancellable(round)
            .await;
    }

    async fn watch(&mut self) -> Result<(), EngineError> {
        if self.activity.is_unchanged(&self.engine).await && self.is_settled {
            return Ok(());
        }
        self.is_settled = false;
        let now = clock::unix_millis();
        let engine = &self.engine;
        let services = engine.list_services(Filter::label(MAY_FINISH)).await?;
        let is_racing = |service| supervision::is_racing(service, now);
        self.is_racing = services.iter().any(is_racing);
        if services.is_empty() {
            self.is_settled = true;
            return Ok(());
        }
        let ids = Vec::from_iter(services.iter().map(|service| service.id()));
        let (tasks, nodes) =
            tokio::try_join!(engine.tasks_of_listed(&ids), engine.list_nodes(Filter::ALL))?;
        let observation = Observation {
            services,
            tasks,
            nodes,
            ..Observation::default()
        };
        self.is_settled = self.deploys.supervise(&observation, now).await;
        Ok(())
    }
}
