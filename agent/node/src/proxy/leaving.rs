//! Closes this node's proxy before the node leaves its cluster, while other nodes still accept its requests.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use swarmer_runtime::task::Shutdown;

/// A proxy that has not begun to drain after this long has nothing to drain.
const ACKNOWLEDGEMENT: Duration = Duration::from_secs(1);
/// The longest wait for the notice period and the running requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(45);

/// Connects the procedure that leaves the cluster with the link to the proxy.
#[derive(Clone, Default)]
pub struct ProxyLeave {
    pub(super) requested: Shutdown,
    pub(super) closed: Shutdown,
}

impl ProxyLeave {
    /// Returns when the proxy has closed its ports and its requests have ended, or after `limit`.
    pub async fn close(&self, limit: Duration) {
        self.requested.begin();
        let limit = limit.min(DRAIN_TIMEOUT + ACKNOWLEDGEMENT * 2);
        if timeout(limit, self.closed.begun()).await.is_err() {
            tracing::warn!("this node's proxy still has running requests; leaving anyway");
        }
    }

    /// Returns after the request to close, once the proxy no longer reports that it is draining.
    pub(super) async fn drained(&self, mut draining: watch::Receiver<bool>) {
        self.requested.begun().await;
        let has_begun = timeout(ACKNOWLEDGEMENT, draining.wait_for(|is| *is))
            .await
            .is_ok();
        if has_begun {
            let _ = timeout(DRAIN_TIMEOUT, draining.wait_for(|is| !*is)).await;
        }
    }
}
