//! The changes of the cluster's state that wake the Swarm loop before its next tick.
//!
//! Each round lists all services on every manager. If every record woke the loop, the cost of backups would grow
//! with the number of volumes times the number of services.

use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::Topic;
use swarmer_plan::swarm::relevant_indexes;

pub(super) struct Changes {
    members: Watch,
    records: Watch,
    /// The indexes of the relevant records at the last wake-up.
    seen: Vec<u64>,
}

impl Changes {
    pub(super) fn new(store: &Store) -> Self {
        Self {
            members: store.watch(vec![Topic::Members]),
            records: store.watch(vec![Topic::Internal]),
            seen: relevant_indexes(&store.state()),
        }
    }

    /// Returns when a member or a relevant record has changed. No change is lost if this is cancelled.
    pub(super) async fn wait(&mut self, store: &Store) {
        let records = async {
            while relevant_indexes(&store.state()) == self.seen {
                self.records.changed().await;
            }
        };
        tokio::select! {
            biased;
            () = self.members.changed() => {}
            () = records => {}
        }
        self.seen = relevant_indexes(&store.state());
    }
}
