//! Records since when services fail, as `plan::services::failures` decides, while this server leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::{FailingService, NodeId, Requester, Topic};
use swarmer_plan::services::failures::{SERVICES_FAIL, failing, news, ongoing, settling_time};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

const TICK: Duration = Duration::from_secs(5);
/// Between two looks, however often the catalog changes.
const PAUSE: Duration = Duration::from_secs(1);

struct Failures {
    node: NodeId,
    store: Arc<Store>,
    report: Arc<Report>,
    changes: Watch,
    /// The text of each event that would be recorded now, and since when that is so.
    pending: BTreeMap<String, Instant>,
}

pub async fn run(node: NodeId, store: Arc<Store>, report: Arc<Report>, shutdown: Shutdown) {
    let changes = store.watch(vec![Topic::Services, Topic::Checks, Topic::Events]);
    let round = Failures {
        node,
        store,
        report,
        changes,
        pending: BTreeMap::new(),
    };
    Looper::new("failing services", TICK, &shutdown)
        .run(round)
        .await;
}

impl Round for Failures {
    async fn wake(&mut self) {
        self.changes.changed().await;
        // A burst of changes needs only one look.
        tokio::time::sleep(PAUSE).await;
    }

    async fn round(&mut self) -> RoundResult {
        let state = self.store.state();
        if self.store.contact().leader != Some(self.node) {
            self.report.set(SERVICES_FAIL, None);
            self.pending.clear();
            return Ok(Next::OnTick);
        }
        let ongoing = ongoing(state.events());
        let failing: Vec<FailingService> = failing(&state);
        let is_registered = |name: &&str| state.catalog().services_named(name).next().is_some();
        let names = ongoing.keys().map(String::as_str);
        let known: BTreeSet<&str> = names.filter(is_registered).collect();
        let news = news(&failing, &known, state.events(), clock::unix_millis());
        self.report.set(SERVICES_FAIL, ongoing);
        self.pending
            .retain(|what, _| news.iter().any(|event| event.what == *what));
        let mut pause = TICK;
        for event in news {
            let since = *self
                .pending
                .entry(event.what.clone())
                .or_insert_with(clock::now);
            let waited = clock::now().saturating_duration_since(since);
            let left = settling_time(state.events(), &event).saturating_sub(waited);
            pause = pause.min(left);
            if left.is_zero() {
                self.pending.remove(&event.what);
                self.store.add_event(Requester::Agent, event).await;
            }
        }
        Ok(if pause < TICK {
            Next::After(pause)
        } else {
            Next::OnTick
        })
    }
}
