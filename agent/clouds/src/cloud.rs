//! A cloud as a source of server addresses: queried in the background and rarely, with the last answer
//! kept.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Machine, Provider, ProviderError};
use swarmer_runtime::task::{AbortOnDrop, Backoff, RepeatedLog, clock, spawn};

/// After this the last answer is refreshed.
const REFRESH: Duration = Duration::from_secs(5);
/// Between queries after errors.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Callers wait this long for the first answer, and never for later ones.
const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// An entry of `join` with `provider=`.
pub struct Cloud {
    provider: Arc<dyn Provider>,
    port: u16,
    query: Mutex<QueryState>,
    known: watch::Sender<Option<BTreeSet<SocketAddr>>>,
}

struct QueryState {
    not_before: Instant,
    backoff: Backoff,
    log: RepeatedLog,
    task: Option<AbortOnDrop>,
}

impl Cloud {
    /// Finds agents on this provider's machines, at this RPC port.
    pub fn new(provider: Arc<dyn Provider>, port: u16) -> Arc<Self> {
        let query = QueryState {
            not_before: clock::now(),
            backoff: Backoff::new(REFRESH, MAX_BACKOFF),
            log: RepeatedLog::default(),
            task: None,
        };
        Arc::new(Self {
            provider,
            port,
            query: Mutex::new(query),
            known: watch::Sender::new(None),
        })
    }

    pub fn provider(&self) -> &Arc<dyn Provider> {
        &self.provider
    }

    /// The addresses in the last answer. An old answer is refreshed in the background.
    pub(super) async fn addresses(self: &Arc<Self>) -> Vec<SocketAddr> {
        self.refresh();
        let mut known = self.known.subscribe();
        let first = known.wait_for(Option::is_some);
        if let Ok(Ok(known)) = tokio::time::timeout(FIRST_ANSWER, first).await {
            return known.iter().flatten().copied().collect();
        }
        self.give_up_waiting();
        Vec::new()
    }

    /// Counts as an empty first answer, so that nobody waits again.
    fn give_up_waiting(&self) {
        self.known.send_if_modified(|known| {
            let first = known.is_none();
            known.get_or_insert_default();
            first
        });
    }

    fn refresh(self: &Arc<Self>) {
        let mut query = self.query.lock();
        if clock::now() < query.not_before {
            return;
        }
        // No second query while this one runs.
        query.not_before = clock::now() + QUERY_TIMEOUT + REFRESH;
        let weak = Arc::downgrade(self);
        let provider = Arc::clone(&self.provider);
        let name = format!("discovery ({})", provider.kind());
        let task = spawn(name, async move {
            let answer = tokio::time::timeout(QUERY_TIMEOUT, provider.machines()).await;
            let answer = answer.unwrap_or_else(|_| Err(timed_out(provider.kind())));
            if let Some(cloud) = weak.upgrade() {
                cloud.record(answer);
            }
        });
        query.task = Some(task.abort_on_drop());
    }

    fn record(&self, answer: Result<Vec<Machine>, ProviderError>) {
        let mut query = self.query.lock();
        match answer {
            Ok(machines) => {
                let found = machines
                    .iter()
                    .filter_map(|machine| machine.address.as_ref().ok());
                let found = found.map(|address| SocketAddr::new(*address, self.port));
                let found: BTreeSet<_> = found.collect();
                query.backoff.reset();
                query.not_before = clock::now() + REFRESH;
                if found.is_empty() {
                    let kind = self.provider.kind();
                    let count = machines.len();
                    query.log_once(&format_args!(
                        "provider={kind}: {count} machines match the tags, but none is usable; `swarmer discover` shows why"
                    ));
                }
                self.known.send_if_modified(|known| {
                    let changed = known.as_ref() != Some(&found);
                    if changed {
                        tracing::info!(
                            provider = self.provider.kind(),
                            ?found,
                            "discovered machines"
                        );
                        *known = Some(found);
                    }
                    changed
                });
            }
            Err(error) => {
                let wait = match &error {
                    ProviderError::Throttled {
                        after: Some(after), ..
                    } => (*after).max(query.backoff.next_delay()),
                    _ => query.backoff.next_delay(),
                };
                query.not_before = clock::now() + wait;
                query.log_once(&error);
                // Earlier addresses stay known.
                self.give_up_waiting();
            }
        }
    }
}

fn timed_out(kind: &str) -> ProviderError {
    ProviderError::Unreachable {
        call: "listing machines",
        at: kind.to_owned(),
        why: format!("timed out after {} s", QUERY_TIMEOUT.as_secs()),
    }
}

impl QueryState {
    fn log_once(&mut self, error: &dyn Display) {
        let error = error.to_string();
        if self.log.is_due(&error) {
            tracing::warn!("discovery: {error}");
        }
    }
}
