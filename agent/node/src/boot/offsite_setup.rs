//! Starts a server's part in the off-site backup.

use std::sync::Arc;

use futures_util::FutureExt as _;

use super::member::Joined;
use crate::docker::Engine;
use crate::offsite::{Context, Scheduler};

/// The registry and the deploys must have been started.
pub(super) fn start(joined: &Joined<'_>) {
    let agent = joined.agent;
    let parts = agent.api.parts();
    let (Some(server), Some(authority), Some(deploys)) =
        (&joined.server, parts.authority.get(), parts.deploys.get())
    else {
        return;
    };
    let engine = Arc::clone(&agent.engine) as Arc<dyn Engine>;
    let context = Context {
        node: Arc::clone(&agent.node),
        store: Arc::clone(&agent.store),
        disk: agent.disk.clone(),
        key: authority.data_key(),
        engine: agent.config.manages_swarm().then_some(engine),
        swarm_snapshots: server.swarm_copies(agent),
        deploys: Arc::clone(deploys),
        images: parts.images.get().cloned(),
    };
    let report = Arc::clone(&joined.report);
    let shutdown = agent.tasks.shutdown().clone();
    let scheduler = Scheduler::run(context, report, shutdown);
    agent.tasks.critical("off-site backup", scheduler.boxed());
}
