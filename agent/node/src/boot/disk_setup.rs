//! Starts the loops that keep this node's disks from filling up, and builds from filling its memory.

use std::sync::Arc;

use super::docker_setup;
use super::member::Joined;
use crate::build_memory::BuildMemoryGuard;
use crate::disks::{Collector, EngineDisk, Monitor};
use crate::registry::{ExpiryLoop, Images};

pub(super) fn start(joined: &Joined<'_>, images: Option<&Images>) {
    let agent = joined.agent;
    let config = &agent.config;
    let tasks = &agent.tasks;
    let shutdown = agent.tasks.shutdown();
    let grace = config.timing.cleanup;
    if let (Some(images), Ok(engine)) = (images, docker_setup::manager(config, &agent.engine)) {
        let expiry = ExpiryLoop::run(images.clone(), engine, grace, shutdown);
        tasks.spawn("expiry of built images", expiry);
    }
    // A node on a loopback address shares its host, and the host's engine, with other nodes.
    let has_own_host = !agent.node.address.is_loopback();
    let engine = (has_own_host && config.docker.enabled)
        .then(|| (Arc::clone(&agent.engine), Arc::<EngineDisk>::default()));
    if let Some((engine, disk)) = engine.clone() {
        let guard = BuildMemoryGuard::run(Arc::clone(&engine), shutdown.clone());
        tasks.spawn("build memory", guard);
        let store = Arc::clone(&agent.store);
        let report = Arc::clone(&joined.report);
        let node = agent.node.id;
        let data = agent.disk.clone();
        let collector = Collector::new(node, engine, store, report, data, disk, grace);
        tasks.spawn("image collector", collector.run(shutdown.clone()));
    }
    let monitor = Monitor::new(
        Arc::clone(&joined.report),
        config.data_dir.clone(),
        images.map(|images| (config.images(), images.clone())),
        engine,
        has_own_host,
    );
    tasks.spawn("disks", monitor.run(shutdown.clone()));
}
