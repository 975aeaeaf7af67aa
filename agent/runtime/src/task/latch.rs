//! [`Shutdown`] and [`Ready`]: flags that are set once, stay set, and can be waited for.

use tokio_util::sync::CancellationToken;

/// Signals all running tasks to stop. Clones share the signal.
#[derive(Clone, Debug, Default)]
pub struct Shutdown(CancellationToken);

impl Shutdown {
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts the shutdown. This cannot be undone.
    pub fn begin(&self) {
        self.0.cancel();
    }

    pub fn is_begun(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until the shutdown has begun. Safe to cancel.
    pub async fn begun(&self) {
        self.0.cancelled().await;
    }
}

/// A flag that signals that a component is ready. It is never cleared, and clones share it.
#[derive(Clone, Debug, Default)]
pub struct Ready(CancellationToken);

impl Ready {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn set(&self) {
        self.0.cancel();
    }

    pub fn is_set(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Returns once it is set. Safe to cancel.
    pub async fn wait(&self) {
        self.0.cancelled().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::soon;

    #[tokio::test]
    async fn shutdown_reaches_early_and_late_waiters() {
        let shutdown = Shutdown::new();
        let heard = {
            let shutdown = shutdown.clone();
            crate::task::spawn("waiter", async move { shutdown.begun().await })
        };
        tokio::task::yield_now().await;
        assert!(!shutdown.is_begun() && !heard.is_finished());
        shutdown.begin();
        soon(heard.join()).await.unwrap();
        soon(shutdown.begun()).await;
        shutdown.begin();
        assert!(shutdown.is_begun(), "beginning twice is beginning");
    }

    #[tokio::test]
    async fn ready_stays_set() {
        let ready = Ready::new();
        let copy = ready.clone();
        ready.set();
        soon(copy.wait()).await;
        soon(copy.wait()).await;
        assert!(copy.is_set());
    }
}
