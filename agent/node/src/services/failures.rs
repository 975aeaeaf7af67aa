//! Records since when services fail, as `plan::services::failures` decides, while this server leads.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Store, Watch};
use swarmer_core::model::{FailingService, NewEvent, NodeId, Requester, Topic, facts};
use swarmer_plan::services::failures::{failing, news, to_fact};
use swarmer_runtime::task::{Looper, Next, Round, Shutdown, clock};

const TICK: Duration = Duration::from_secs(5);
/// Between two looks, however often the catalog changes.
const PAUSE: Duration = Duration::from_secs(1);
/// What is over sooner is no event: a new container's check fails until the program in it listens.
const SETTLED: Duration = Duration::from_secs(4);

struct Failures {
    node: NodeId,
    store: Arc<Store>,
    report: Arc<Report>,
    changes: Watch,
    /// What would be recorded now, and since when that is so.
    pending: Option<(Vec<NewEvent>, Instant)>,
}

pub async fn run(node: NodeId, store: Arc<Store>, report: Arc<Report>, shutdown: Shutdown) {
    let changes = store.watch(vec![Topic::Services, Topic::Checks, Topic::Events]);
    let round = Failures {
        node,
        store,
        report,
        changes,
        pending: None,
    };
    Looper::new("failing services", TICK, &shutdown)
        .run(round)
        .await;
}

impl Round for Failures {
    type Error = Infallible;

    async fn wake(&mut self) {
        self.changes.changed().await;
        // Each look goes through the whole catalog.
        tokio::time::sleep(PAUSE).await;
    }

    async fn round(&mut self) -> Result<Next, Infallible> {
        let state = self.store.state();
        if self.store.contact().leader != Some(self.node) {
            self.report.set(facts::SERVICES_FAIL, "");
            self.pending = None;
            return Ok(Next::OnTick);
        }
        self.report
            .set(facts::SERVICES_FAIL, to_fact(state.events()));
        let failing: Vec<FailingService> = failing(state.catalog());
        let names = state.catalog().service_names().map(|(name, _)| name);
        let known: BTreeSet<&str> = names.collect();
        let news = news(&failing, &known, state.events(), clock::unix_millis());
        if news.is_empty() {
            self.pending = None;
            return Ok(Next::OnTick);
        }
        let is_same = |before: &[NewEvent]| {
            let whats = |events: &[NewEvent]| -> Vec<String> {
                events.iter().map(|event| event.what.clone()).collect()
            };
            whats(before) == whats(&news)
        };
        let since = match self.pending.take() {
            Some((before, since)) if is_same(&before) => since,
            _ => clock::now(),
        };
        let waited = clock::now().saturating_duration_since(since);
        if waited < SETTLED {
            self.pending = Some((news, since));
            return Ok(Next::After(SETTLED - waited));
        }
        for event in news {
            self.store.add_event(Requester::Agent, event).await;
        }
        Ok(Next::After(Duration::ZERO))
    }
}
