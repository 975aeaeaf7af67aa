//! The shutdown of this machine, as opposed to a restart of its agent (L2).

use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::Store;
use swarmer_core::model::{MemberStatus, Topic};
use swarmer_plan::proxy::zone::ZONE;
use swarmer_runtime::task::Shutdown;

use super::systemd;
use crate::proxy::ProxyLeave;

/// Without a leader the node can't leave DNS, and must not wait for it.
const OUT_OF_DNS: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct MachineStop {
    node: Arc<LocalNode>,
    store: Arc<Store>,
    /// Begins when it is known that the machine shuts down.
    pub(crate) begun: Shutdown,
    pub(crate) proxy: ProxyLeave,
}

impl MachineStop {
    pub(crate) fn new(node: &Arc<LocalNode>, store: &Arc<Store>) -> Self {
        Self {
            node: Arc::clone(node),
            store: Arc::clone(store),
            begun: Shutdown::new(),
            proxy: ProxyLeave::default(),
        }
    }

    /// If a server of a public zone is shutting down, returns when its proxy has given notice and closed (Z4).
    pub(crate) async fn withdraw(&self) {
        if self.store.is_replica()
            && ZONE.index(&self.store.state()) != 0
            && systemd::machine_is_stopping().await
        {
            self.proxy.close(Duration::MAX).await;
        }
    }

    /// If the machine is shutting down, the node gives up its lease. Returns when it is out of DNS.
    pub(crate) async fn check(&self) {
        if !systemd::machine_is_stopping().await {
            return;
        }
        if !self.begun.is_begun() {
            tracing::info!("this machine is shutting down: removing the node from DNS");
            self.begun.begin();
        }
        let out = async {
            let members = self.store.watch(vec![Topic::Members]);
            while self.is_alive() {
                members.changed().await;
            }
        };
        if tokio::time::timeout(OUT_OF_DNS, out).await.is_err() {
            tracing::warn!("the cluster did not confirm that this node was removed from DNS");
        }
    }

    fn is_alive(&self) -> bool {
        let state = self.store.state();
        let member = state.member(self.node.id);
        member.is_some_and(|member| member.status == MemberStatus::Alive)
    }
}
