//! Reports the stored variables that the running stacks do not have, for `swarmer status`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::Watch;
use swarmer_cluster::store::report::Report;
use swarmer_core::model::Topic;
use swarmer_plan::deploys::DEPLOYS;
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::facts;
use swarmer_runtime::task::{Chain, Looper, Next, Round, RoundResult, Shutdown};

use super::variables::revision;
use super::{DeployError, Deploys};

const TICK: Duration = Duration::from_secs(10);

/// The index of a stack's history, and the revision of its variables.
type Version = (u64, u64);

pub struct UndeployedReporter {
    deploys: Arc<Deploys>,
    report: Arc<Report>,
    watch: Watch,
    /// By stack, because finding the names means decrypting its definition.
    known: BTreeMap<String, (Version, BTreeSet<String>)>,
}

impl UndeployedReporter {
    pub async fn run(deploys: Arc<Deploys>, report: Arc<Report>, shutdown: Shutdown) {
        let this = Self {
            watch: deploys.store.watch(vec![Topic::Internal]),
            deploys,
            report,
            known: BTreeMap::new(),
        };
        Looper::new("undeployed variables", TICK, &shutdown)
            .run(this)
            .await;
    }

    /// `None` while a deploy is in progress, or if the stack's definition cannot be read.
    async fn find(&self, stack: &str) -> Option<BTreeSet<String>> {
        let (history, _) = self.deploys.history(stack).ok()?;
        if history.removed.is_some() {
            return Some(BTreeSet::new());
        }
        verdict_of(&self.deploys.store.state(), history.deploys.last()?)?.outcome?;
        let names = self.deploys.undeployed_variables(stack).await;
        let log = |error: &DeployError| {
            tracing::debug!(
                stack,
                "cannot compare the stack with its variables: {}",
                Chain(error)
            );
        };
        names.inspect_err(log).ok()
    }
}

impl Round for UndeployedReporter {
    async fn wake(&mut self) {
        self.watch.changed().await;
    }

    async fn round(&mut self) -> RoundResult {
        let mut before = std::mem::take(&mut self.known);
        let state = self.deploys.store.state();
        let is_leader = self.deploys.store.contact().leader == Some(self.deploys.node);
        let mut stacks = Vec::new();
        if is_leader {
            for (stack, _, index) in DEPLOYS.entries(&state) {
                stacks.push((stack.to_owned(), (index, revision(&state, stack)?)));
            }
        }
        drop(state);
        for (stack, version) in stacks
            .into_iter()
            .filter(|(_, (_, revision))| *revision != 0)
        {
            let names = match before.remove(&stack) {
                Some((known, names)) if known == version => Some(names),
                _ => self.find(&stack).await,
            };
            self.known
                .extend(names.map(|names| (stack, (version, names))));
        }
        let stacks = self.known.iter();
        let stacks = stacks.filter(|(_, (_, names))| !names.is_empty());
        let stacks = stacks.map(|(stack, (_, names))| (stack.clone(), names.clone()));
        self.report
            .set(facts::VARIABLES_UNDEPLOYED, BTreeMap::from_iter(stacks));
        Ok(Next::OnTick)
    }
}
