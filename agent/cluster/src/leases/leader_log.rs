//! Logs that this node has no leader: at once, then every minute, and when there is a leader again. Operations that
//! fail for lack of a leader are not logged individually.

use std::sync::Arc;
use std::time::Duration;

use crate::store::Store;
use swarmer_runtime::task::{Looper, Next, RepeatedLog, Shutdown};

const TICK: Duration = Duration::from_millis(500);
/// The delay before the first check, because a node that has just started has no leader yet.
const START: Duration = Duration::from_secs(5);

pub async fn run(store: Arc<Store>, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.begun() => return,
        () = tokio::time::sleep(START) => {}
    }
    let mut repeated = RepeatedLog::default();
    let round = async move || {
        let contact = store.contact();
        match (contact.problem(), contact.leader) {
            (Some(problem), _) if repeated.is_due("") => {
                tracing::warn!(
                    "{problem} Writes fail; DNS answers from this node's local copy of the cluster state"
                );
            }
            (None, Some(leader)) if repeated.clear() => {
                let leader = store.state().name_of(leader);
                tracing::info!(leader, "the cluster has a leader again");
            }
            _ => {}
        }
        Ok(Next::OnTick)
    };
    Looper::new("leader log", TICK, &shutdown)
        .repeat(round)
        .await;
}
