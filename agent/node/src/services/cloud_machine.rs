//! Finds out which cloud machine this node runs on, and writes its id to the catalog, so that the
//! leader can ask the cloud about it if the node becomes unreachable.

use std::sync::Arc;
use std::time::Duration;

use swarmer_clouds::Sources;
use swarmer_cluster::local_services::LocalServices;
use swarmer_core::model::BootId;
use swarmer_plan::leases::unreachable_members;
use swarmer_runtime::task::{Backoff, Shutdown};

const FIRST: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A cloud may not know a new machine at once; some nodes run on no cloud at all.
const NOT_FOUND: Duration = Duration::from_secs(60);

/// Returns when the machine is known, when `join` names no cloud, or at the shutdown.
pub(crate) async fn learn(
    sources: Sources,
    local: Arc<LocalServices>,
    boot: BootId,
    shutdown: Shutdown,
) {
    tokio::select! {
        () = ask(&sources, &local, boot) => {}
        () = shutdown.begun() => {}
    }
}

async fn ask(sources: &Sources, local: &LocalServices, boot: BootId) {
    let mut backoff = Backoff::new(FIRST, LONGEST_PAUSE);
    let mut logged = false;
    while sources.clouds().next().is_some() {
        let mut failure = None;
        for cloud in sources.clouds() {
            let provider = cloud.provider();
            match provider.this_machine().await {
                Ok(Some(machine)) => {
                    tracing::info!(
                        cloud = provider.kind(),
                        machine,
                        "identified the cloud machine that this node runs on"
                    );
                    let metadata = unreachable_members::metadata(provider.kind(), &machine, boot);
                    local.set_machine_metadata(metadata);
                    return;
                }
                Ok(None) => {}
                Err(error) => failure = Some(error),
            }
        }
        let Some(error) = failure else {
            backoff.reset();
            tokio::time::sleep(NOT_FOUND).await;
            continue;
        };
        if !logged {
            tracing::info!(
                "cannot identify the cloud machine that this node runs on; trying again: {error}"
            );
            logged = true;
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}
