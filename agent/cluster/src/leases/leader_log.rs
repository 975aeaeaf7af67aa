//! Logs that this node has no leader: at once, then every minute, and when there is a leader again. Operations that
//! fail for lack of a leader are not logged individually.

use std::sync::Arc;
use std::time::Duration;

use crate::store::Store;
use swarmer_runtime::task::{Looper, Next, RepeatedLog, Round, RoundResult, Shutdown};

const TICK: Duration = Duration::from_millis(500);
/// The delay before the first check, because a node that has just started has no leader yet.
const START: Duration = Duration::from_secs(5);

struct LeaderLog {
    store: Arc<Store>,
    repeated: RepeatedLog,
}

pub async fn run(store: Arc<Store>, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.begun() => return,
        () = tokio::time::sleep(START) => {}
    }
    let round = LeaderLog {
        store,
        repeated: RepeatedLog::default(),
    };
    Looper::new("leader log", TICK, &shutdown).run(round).await;
}

impl Round for LeaderLog {
    async fn round(&mut self) -> RoundResult {
        let contact = self.store.contact();
        match (contact.problem(), contact.leader) {
            (Some(problem), _) if self.repeated.is_due("") => {
                tracing::warn!(
                    "{problem} Writes fail; DNS answers from this node's local copy of the cluster state"
                );
            }
            (None, Some(leader)) if self.repeated.clear() => {
                let leader = self.store.state().name_of(leader);
                tracing::info!(leader, "the cluster has a leader again");
            }
            _ => {}
        }
        Ok(Next::OnTick)
    }
}
