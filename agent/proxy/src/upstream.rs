//! Upstream connections: connects to a task of a service, and queues requests while no task is reachable.
//!
//! Queued requests are released a few at a time, because most connections fail if hundreds reach a new task
//! at once.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::load_balancing::{Target, targets};
use crate::peers::Peers;
use crate::routing_table::Shared;
use crate::stream::{Stream, connect};

/// How long a request waits for a task. An update that stops the old one first takes 2 to 15 s.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// A new task's program may need a moment until it listens, which nobody announces.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many of the requests that waited connect at the same time.
const AT_ONCE: usize = 16;
/// How many may wait for one service.
const WAITING: usize = 1000;

/// Why there is no task for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoTask {
    /// The service should have none.
    Stopped,
    /// None has started in time.
    TooLate,
    /// Too many requests wait already.
    Full,
    /// The service has no name any more.
    Gone,
}

pub(crate) struct Upstreams {
    shared: Arc<Shared>,
    peers: Arc<Peers>,
    waiting: Mutex<HashMap<String, Line>>,
}

/// The requests that wait for one service. Each has its own gate: a service that hangs delays no other.
struct Line {
    count: usize,
    gate: Arc<Semaphore>,
}

impl Upstreams {
    pub(crate) fn new(shared: &Arc<Shared>, peers: &Arc<Peers>) -> Self {
        Self {
            shared: Arc::clone(shared),
            peers: Arc::clone(peers),
            waiting: Mutex::default(),
        }
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Whose turn it is; `None`: the service has no task.
    pub(crate) fn next(&self, service: &str, turn: usize) -> Option<Target> {
        targets(&self.shared.now(), service, turn)
            .into_iter()
            .next()
    }

    /// A connection to a task of the service, at the latest at `until`. `turn`: whose it is.
    pub(crate) async fn connect(
        &self,
        service: &str,
        mut turn: usize,
        until: Instant,
    ) -> Result<(Target, Stream), NoTask> {
        let mut news = self.shared.view.subscribe();
        let mut waits: Option<Waits<'_>> = None;
        loop {
            let view = Arc::clone(&news.borrow_and_update());
            let site = view.site(service).ok_or(NoTask::Gone)?;
            if site.stopped {
                return Err(NoTask::Stopped);
            }
            let targets = targets(&view, service, turn);
            if !targets.is_empty() {
                let turn = async {
                    match &waits {
                        Some(waits) => Some(waits.gate.acquire().await),
                        None => None,
                    }
                };
                let turn = timeout_at(until, turn).await;
                let _turn = turn.map_err(|_| NoTask::TooLate)?;
                for target in targets {
                    if let Some(stream) = self.open(target, service).await {
                        return Ok((target, stream));
                    }
                }
            }
            if waits.is_none() {
                waits = Some(Waits::begin(&self.waiting, service).ok_or(NoTask::Full)?);
            }
            let next = async {
                tokio::select! {
                    _ = news.changed() => {}
                    () = tokio::time::sleep(POLL_INTERVAL) => {}
                }
            };
            timeout_at(until, next).await.map_err(|_| NoTask::TooLate)?;
            turn = self.shared.next_turn();
        }
    }

    async fn open(&self, target: Target, service: &str) -> Option<Stream> {
        match target {
            Target::Here(address) => connect(address).await.map(|stream| Box::new(stream) as _),
            Target::There(node) => self.peers.open(node, service).await,
        }
    }
}

/// One of a service's waiting requests.
struct Waits<'h> {
    all: &'h Mutex<HashMap<String, Line>>,
    service: String,
    gate: Arc<Semaphore>,
}

impl<'h> Waits<'h> {
    fn begin(all: &'h Mutex<HashMap<String, Line>>, service: &str) -> Option<Self> {
        let mut lines = all.lock();
        let line = lines.entry(service.to_owned()).or_insert_with(|| Line {
            count: 0,
            gate: Arc::new(Semaphore::new(AT_ONCE)),
        });
        if line.count >= WAITING {
            return None;
        }
        line.count += 1;
        let (service, gate) = (service.to_owned(), Arc::clone(&line.gate));
        Some(Self { all, service, gate })
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        let mut lines = self.all.lock();
        if let Some(line) = lines.get_mut(&self.service) {
            line.count -= 1;
            if line.count == 0 {
                lines.remove(&self.service);
            }
        }
    }
}
