//! Gives the audit log the names of the containers and services that Docker's clients address by ID.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use swarmer_cluster::audit::NameOf;
use swarmer_cluster::store::Store;
use swarmer_plan::audit::docker_names::Kind;
use swarmer_runtime::task::Tasks;

use super::LocalEngine;
use super::container_files::ContainerFiles;

const RETRY: Duration = Duration::from_secs(2);

pub fn audit_names(engine: Arc<LocalEngine>, store: Arc<Store>, tasks: &Tasks) -> NameOf {
    let root = Arc::new(OnceLock::<PathBuf>::new());
    let found = Arc::clone(&root);
    let shutdown = tasks.shutdown().clone();
    tasks.spawn("Docker's data directory", async move {
        while found.get().is_none() {
            let attempt = async {
                match engine.data_root().await {
                    Some(path) => drop(found.set(path)),
                    None => tokio::time::sleep(RETRY).await,
                }
            };
            tokio::select! {
                () = shutdown.begun() => return,
                () = attempt => {}
            }
        }
    });
    Arc::new(move |kind, id| match kind {
        Kind::Container => ContainerFiles { root: root.get()? }.name(id),
        Kind::Service => {
            let services = swarmer_plan::swarm::services(&store.state()).ok()?;
            let service = services.into_iter().find(|service| service.id == id)?;
            Some(service.name)
        }
    })
}
