//! Anti-entropy: keeps this node's services and checks in the catalog equal to the agent's own.
//! [`swarmer_plan::services::sync`] decides what to write.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmer_cluster::local_services::{LocalServices, SyncError};
use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::Topic;
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};
use tokio::sync::watch as signal;

/// The period, plus up to as much at random, so that not all agents of a cluster sync at once.
const TICK: Duration = Duration::from_secs(60);

/// Until the next attempt while there is no leader; a write waits for one, too.
const NO_LEADER: Duration = Duration::from_secs(1);

struct Services {
    store: Arc<Store>,
    local: Arc<LocalServices>,
    changes: signal::Receiver<u64>,
    catalog: Watch,
    /// When to compare everything with the catalog.
    all_at: Instant,
}

pub async fn run(store: Arc<Store>, local: Arc<LocalServices>, shutdown: Shutdown) {
    let topic = Topic::Node(local.node().name.to_lowercase());
    let services = Services {
        changes: local.changes(),
        catalog: store.watch(vec![topic]),
        store,
        local,
        all_at: clock::now(),
    };
    Looper::new("services", 2 * TICK, &shutdown)
        .run(services)
        .await;
}

impl Round for Services {
    async fn wake(&mut self) {
        tokio::select! {
            Ok(()) = self.changes.changed() => {}
            () = self.catalog.changed() => {}
        }
    }

    async fn round(&mut self) -> RoundResult {
        let all = self.all_at <= clock::now();
        let written = if all {
            self.local.sync_all(&self.store).await
        } else {
            self.local.sync(&self.store).await
        };
        let written = match written {
            // `leader_log` reports that.
            Err(SyncError::Store(_)) if self.store.contact().leader.is_none() => {
                return Ok(Next::After(NO_LEADER));
            }
            written => written?,
        };
        if written > 0 {
            tracing::debug!(written, "updated this agent's services in the catalog");
        }
        if all {
            self.all_at = clock::now() + TICK + Duration::from_millis(fastrand::u64(..60_000));
        }
        let rest = self.all_at.saturating_duration_since(clock::now());
        let output = self.local.next_output();
        Ok(Next::After(output.map_or(rest, |output| rest.min(output))))
    }
}
