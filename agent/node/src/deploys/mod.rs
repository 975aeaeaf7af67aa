//! Carries out the deploys of stacks, so that whoever asked for one may go away, and so may any server.
//!
//! To keep: before anything is written to the Swarm, two servers have the deploy's content on their disks; and
//! before each service is written, this server is still the one that carries the newest deploy out.

mod content;
mod executor;
mod rollback;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

pub use content::{Content, ContentError};
pub use executor::run;

use crate::docker::{EngineError, LocalEngine};
use crate::store::{Store, StoreError};
use crate::swarm::copies::StoredCopies;
use swarmer_core::model::{NodeId, Operator, Requester, Topic};
use swarmer_core::plan::deploys::{DEPLOYS, Deploy, History, Progress, changed, histories};
use swarmer_core::plan::docker::json::{container_spec, string};
use swarmer_core::plan::docker::rollback::is_job;
use swarmer_core::plan::docker::stack_changes::StackPlan;
use swarmer_core::state::RecordError;
use swarmer_runtime::task::clock;

/// Fetches what has this digest and size from a server.
pub type Fetch =
    Box<dyn Fn(NodeId, String, u64) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Content(#[from] ContentError),
    #[error("stack {0} has no deploy {1}: list its deploys with `swarmer stack history {0}`")]
    Missing(String, u64),
    #[error(
        "stack {0} has no earlier deploy that is known to have run successfully: choose one from `swarmer \
         stack history {0}` and run `swarmer stack rollback {0} NUMBER`"
    )]
    NoneRan(String),
}

/// One server's part in all deploys.
pub struct Deploys {
    node: NodeId,
    store: Arc<Store>,
    engine: Arc<LocalEngine>,
    stored: StoredCopies,
    fetch: Fetch,
    /// Since when all instances of a stack run.
    running: Mutex<BTreeMap<String, Instant>>,
}

impl Deploys {
    #[must_use]
    pub fn new(
        node: NodeId,
        store: Arc<Store>,
        engine: Arc<LocalEngine>,
        stored: StoredCopies,
        fetch: Fetch,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            store,
            engine,
            stored,
            fetch,
            running: Mutex::default(),
        })
    }

    /// The history of a stack, and the index of its record (0: there is none).
    pub fn history(&self, stack: &str) -> Result<(History, u64), RecordError> {
        DEPLOYS.named(stack).read_or_default(&self.store.state())
    }

    /// All histories, by the names of their stacks.
    #[must_use]
    pub fn histories(&self) -> BTreeMap<String, History> {
        histories(&self.store.state()).collect()
    }

    /// Takes a deploy over, and returns its number. `plan`: what it changes. `back_to`: see [`Deploy`].
    pub async fn ask(
        &self,
        content: &Content,
        plan: &StackPlan,
        operator: Operator,
        back_to: Option<u64>,
    ) -> Result<u64, DeployError> {
        let sealed = content.seal(&self.stored)?;
        let digest = self.stored.put(&sealed, None).map_err(ContentError::from)?;
        let services = &content.stack.services;
        let image = |spec| string(&container_spec(spec)["Image"]).to_owned();
        let jobs = plan.services.iter().filter(|one| {
            let spec = services.get(&one.name);
            one.is_written() && spec.is_some_and(is_job)
        });
        let by = Requester::Operator(operator);
        let mut deploy = Deploy {
            number: 0,
            begun: clock::unix_millis(),
            by: self.store.state().author(Some(self.node), by).text(),
            operator,
            back_to,
            content: digest.unwrap_or_default(),
            size: sealed.len() as u64,
            kept: [self.node].into(),
            carrier: self.node,
            images: services
                .iter()
                .map(|(name, spec)| (name.clone(), image(spec)))
                .collect(),
            changes: changed(plan),
            jobs: jobs.map(|one| one.name.clone()).collect(),
            progress: Progress::Wanted,
            ran: false,
        };
        let stack = &content.stack.name;
        self.change(stack, |history| {
            deploy.number = history.next();
            history.add(deploy.clone());
        })
        .await?;
        Ok(deploy.number)
    }

    /// Waits until a deploy has ended.
    pub async fn end(&self, stack: &str, number: u64) -> Result<Progress, RecordError> {
        let watch = self.store.watch(vec![Topic::Internal]);
        loop {
            let (history, _) = self.history(stack)?;
            let progress = history.find(number).map(|deploy| deploy.progress.clone());
            match progress {
                Some(Progress::Wanted) => watch.changed().await,
                Some(ended) => return Ok(ended),
                None => return Ok(Progress::Replaced),
            }
        }
    }

    /// Nobody goes on with a deploy of this stack. Returns whether somebody was about to.
    pub async fn removed(&self, stack: &str) -> Result<bool, DeployError> {
        let (history, index) = self.history(stack)?;
        if index == 0 {
            return Ok(false);
        }
        self.change(stack, |history| {
            history.replace_wanted();
            history.removed = Some(clock::unix_millis());
        })
        .await?;
        let newest = history.deploys.last();
        Ok(newest.is_some_and(|newest| newest.progress == Progress::Wanted))
    }

    /// Whether the Swarm has the newest deploy of this stack, as far as is known.
    pub fn is_settled(&self, stack: &str) -> Result<bool, RecordError> {
        let (history, _) = self.history(stack)?;
        let newest = history.deploys.last();
        Ok(newest.is_some_and(|newest| newest.progress == Progress::Done))
    }

    /// What was deployed, from this server's disk or another's.
    pub async fn content(&self, deploy: &Deploy) -> Result<Content, ContentError> {
        if !self.stored.has(&deploy.content) {
            self.keep(deploy).await?;
        }
        Content::open(&self.stored, &deploy.content)
    }

    async fn keep(&self, deploy: &Deploy) -> Result<(), ContentError> {
        let mut failures = Vec::new();
        for server in deploy.kept.iter().filter(|id| **id != self.node) {
            match (self.fetch)(*server, deploy.content.clone(), deploy.size).await {
                Ok(sealed) => match self.stored.put(&sealed, Some(&deploy.content))? {
                    Some(_) => return Ok(()),
                    None => failures.push("damaged".to_owned()),
                },
                Err(why) => failures.push(why),
            }
        }
        Err(ContentError::Gone(failures.join(", ")))
    }

    /// Changes a stack's record, whoever else changes it at the same time.
    async fn change(
        &self,
        stack: &str,
        mut change: impl FnMut(&mut History),
    ) -> Result<(), DeployError> {
        let edit = |history: &mut History| {
            change(history);
            Ok(())
        };
        let record = DEPLOYS.named(stack);
        self.store.update(record, edit).await.map(drop)
    }

    /// Changes the row of a deploy.
    async fn change_row(
        &self,
        stack: &str,
        number: u64,
        change: impl Fn(&mut Deploy),
    ) -> Result<(), DeployError> {
        self.change(stack, |history| {
            let mut deploys = history.deploys.iter_mut();
            if let Some(deploy) = deploys.find(|deploy| deploy.number == number) {
                change(deploy);
            }
        })
        .await
    }

    /// The contents that some record still names.
    fn named(&self) -> Result<BTreeSet<String>, RecordError> {
        let state = self.store.state();
        let mut digests = BTreeSet::new();
        for (_, record, _) in DEPLOYS.entries(&state) {
            let deploys = DEPLOYS.decode(record)?.deploys;
            digests.extend(deploys.into_iter().map(|deploy| deploy.content));
        }
        Ok(digests)
    }
}
