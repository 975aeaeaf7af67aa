//! Polls the machine's cloud for termination notices.

use std::sync::Arc;
use std::time::Duration;

use swarmer_core::model::termination::{Action, Termination, plan};
use swarmer_runtime::task::{Backoff, Looper, Next, Round, RoundResult, Shutdown};
use tokio::sync::watch;

use super::TerminationSource;

const INTERVAL: Duration = Duration::from_secs(5);
/// After errors: this machine may not be in that cloud.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct TerminationNotice {
    pub termination: Termination,
    /// Waits for the agent's confirmation.
    pub by: Arc<dyn TerminationSource>,
}

struct Watcher {
    source: Arc<dyn TerminationSource>,
    notice: watch::Sender<Option<TerminationNotice>>,
    backoff: Backoff,
    last_hint: Option<&'static str>,
    failing: bool,
}

/// Runs until `shutdown`. Stops polling after the first notice.
pub async fn run(
    source: Arc<dyn TerminationSource>,
    notice: watch::Sender<Option<TerminationNotice>>,
    shutdown: Shutdown,
) {
    let round = Watcher {
        source,
        notice,
        backoff: Backoff::new(INTERVAL, MAX_BACKOFF),
        last_hint: None,
        failing: false,
    };
    Looper::new("termination notices", MAX_BACKOFF, &shutdown)
        .run(round)
        .await;
}

impl Round for Watcher {
    async fn round(&mut self) -> RoundResult {
        if self.notice.borrow().is_some() {
            return Ok(Next::OnTick);
        }
        let polled = self.source.poll().await;
        // A node that is about to join waits for the first result.
        self.notice.send_modify(|_| {});
        let seen = match polled {
            Ok(seen) => seen,
            Err(error) => {
                if !self.failing {
                    let cloud = self.source.kind();
                    tracing::info!(cloud, "cannot poll for termination notices: {error}");
                    self.failing = true;
                }
                return Ok(Next::After(self.backoff.next_delay()));
            }
        };
        self.failing = false;
        self.backoff.reset();
        let hint = match plan(&seen) {
            Action::None => None,
            Action::Log(hint) => Some(hint),
            Action::Leave(termination) => {
                tracing::warn!(
                    cloud = self.source.kind(),
                    "termination notice: {}",
                    termination.why
                );
                let by = Arc::clone(&self.source);
                self.notice
                    .send_replace(Some(TerminationNotice { termination, by }));
                return Ok(Next::OnTick);
            }
        };
        if let Some(hint) = hint.filter(|hint| self.last_hint != Some(hint)) {
            tracing::warn!(cloud = self.source.kind(), "{hint}");
        }
        self.last_hint = hint;
        Ok(Next::After(INTERVAL))
    }
}
