//! What the loops that send alerts share.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use swarmer_cluster::store::Store;
use swarmer_core::model::{ClusterStatus, NodeId};
use swarmer_core::state::RecordError;
use swarmer_plan::alerts::targets::{TARGETS, Targets};
use swarmer_plan::alerts::{ALERTS, Alerts};
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::task::{BoxError, Shutdown};

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) key: DataKey,
    /// Returns what `swarmer status` shows.
    pub(crate) status: Arc<dyn Fn() -> BoxFuture<'static, ClusterStatus> + Send + Sync>,
    pub(crate) shutdown: Shutdown,
}

impl Context {
    /// Whether this server decides and sends the cluster's alerts, which the leader does.
    pub(super) fn is_responsible(&self) -> bool {
        self.store.contact().leader == Some(self.node)
    }

    pub(super) fn targets(&self) -> Result<Targets, RecordError> {
        if self.store.is_rehearsal() {
            return Ok(Targets::default());
        }
        self.store.state().get(TARGETS)
    }

    pub(super) async fn edit(&self, edit: impl Fn(&mut Alerts)) -> Result<(), BoxError> {
        let edited = self.store.update(ALERTS, move |alerts| {
            edit(alerts);
            Ok::<(), BoxError>(())
        });
        edited.await.map(drop)
    }
}
