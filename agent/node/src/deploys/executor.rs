//! The deploy executor: a loop on every server that replicates stack definitions and applies deploys.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use parking_lot::Mutex;

use super::{DeployError, Deploys};
use crate::docker::{EngineError, GoOn};
use crate::store::Watch;
use swarmer_core::model::{NewEvent, NodeId, Requester, Subject, Topic};
use swarmer_core::plan::deploys::{DEPLOYS, Deploy, History, Progress, Turn, able};
use swarmer_runtime::task::{self, Chain, Looper, Next, RepeatedLog, Round, Shutdown, clock};

const TICK: Duration = Duration::from_secs(1);
/// A deploy fails if no server's engine could carry it out for this long.
const ENGINES_ANSWER: Duration = Duration::from_secs(60);
/// An instance that ends at once does not run. `swarmer deploy` waits a little longer.
const STABLE: Duration = Duration::from_secs(3);
const STOPPED: Duration = Duration::from_millis(200);
const SWEEP: Duration = Duration::from_mins(10);
/// What no record names is deleted after this: a record may be about to name it.
const LEFT_OVER: Duration = Duration::from_hours(1);

struct Executor {
    deploys: Arc<Deploys>,
    watch: Watch,
    /// By stack, with the index of the record that each was read from: images change the state all the time.
    read: BTreeMap<String, (u64, History)>,
    /// The stacks that this server is busy with.
    busy: Arc<Mutex<BTreeSet<String>>>,
    log: Arc<Mutex<RepeatedLog>>,
    swept: Instant,
}

pub async fn run(deploys: Arc<Deploys>, shutdown: Shutdown) {
    let watch = deploys.store.watch(vec![Topic::Internal, Topic::Members]);
    let round = Executor {
        deploys,
        watch,
        read: BTreeMap::new(),
        busy: Arc::default(),
        log: Arc::default(),
        swept: clock::now(),
    };
    Looper::new("deploys", TICK, &shutdown).run(round).await;
}

impl Round for Executor {
    type Error = Infallible;

    async fn wake(&mut self) {
        self.watch.changed().await;
    }

    async fn round(&mut self) -> Result<Next, Infallible> {
        self.read_changes();
        for (stack, (_, history)) in &self.read {
            if self.deploys.turn(history).is_some() {
                self.go_on(stack.clone());
            }
        }
        if clock::now().duration_since(self.swept) > SWEEP {
            self.swept = clock::now();
            let is_current = self.deploys.store.linearize().await.is_ok();
            if let (true, Ok(named)) = (is_current, self.deploys.named()) {
                let before = clock::wall() - LEFT_OVER;
                self.deploys.stored.keep_only(&named, before);
            }
        }
        Ok(Next::OnTick)
    }
}

impl Executor {
    fn read_changes(&mut self) {
        let state = self.deploys.store.state();
        let mut before = std::mem::take(&mut self.read);
        for (stack, record, index) in DEPLOYS.entries(&state) {
            let known = before.remove(stack).filter(|(read, _)| *read == index);
            let read = || Some((index, DEPLOYS.decode(record).ok()?));
            if let Some(read) = known.or_else(read) {
                self.read.insert(stack.to_owned(), read);
            }
        }
    }

    /// Each stack has its own task: one that waits for a network must not keep others waiting.
    fn go_on(&self, stack: String) {
        let (deploys, busy) = (Arc::clone(&self.deploys), Arc::clone(&self.busy));
        let log = Arc::clone(&self.log);
        if !busy.lock().insert(stack.clone()) {
            return;
        }
        let work = async move {
            if let Err(error) = deploys.take_turns(&stack).await {
                let why = Chain(&error).to_string();
                if log.lock().is_due(&why) {
                    tracing::warn!(stack, "cannot continue the deploy of stack {stack}: {why}");
                }
            }
            busy.lock().remove(&stack);
        };
        let _ = task::spawn("deploy", work);
    }
}

impl Deploys {
    fn turn(&self, history: &History) -> Option<Turn> {
        let able = able(self.store.state().members());
        history.turn(self.node, &able, clock::unix_millis())
    }

    async fn take_turns(&self, stack: &str) -> Result<(), DeployError> {
        loop {
            let (history, index) = self.history(stack)?;
            let (Some(turn), Some(newest)) = (self.turn(&history), history.deploys.last()) else {
                return Ok(());
            };
            let me = self.node;
            match turn {
                Turn::Keep(number) => {
                    if let Some(deploy) = history.find(number) {
                        self.keep(deploy).await?;
                    }
                    let kept = |deploy: &mut Deploy| deploy.kept.extend([me]);
                    self.change_row(stack, number, kept).await?;
                }
                Turn::Name => {
                    let name = |deploy: &mut Deploy| deploy.carrier = me;
                    self.change_row(stack, newest.number, name).await?;
                }
                Turn::Carry => Box::pin(self.carry(stack, newest)).await?,
                Turn::Look => return self.look(stack, newest).await,
                Turn::Forget => {
                    let forget = DEPLOYS.named(stack).put(None, Some(index))?;
                    return Ok(self.store.write(forget).await.map(drop)?);
                }
            }
        }
    }

    async fn carry(&self, stack: &str, deploy: &Deploy) -> Result<(), DeployError> {
        let number = deploy.number;
        let mut content = self.content(deploy).await?;
        content.options.go_on = Some(self.is_still_mine(stack, number));
        let deployed = self
            .engine
            .deploy_stack(&mut content.stack, &content.options);
        let progress = match deployed.await {
            Ok(_) => Progress::Done,
            Err(EngineError::Stopped) => {
                // Without a leader nobody can say whether it is still this server's.
                tokio::time::sleep(STOPPED).await;
                return Ok(());
            }
            Err(error) if error.may_pass() => {
                let age = clock::unix_millis().saturating_sub(deploy.begun);
                if Duration::from_millis(age) < ENGINES_ANSWER {
                    return self.hand_over(stack, number).await;
                }
                Progress::Failed(error.to_string())
            }
            Err(error) => Progress::Failed(error.reason()),
        };
        let is_done = progress == Progress::Done;
        self.change_row(stack, number, |deploy| {
            if deploy.progress == Progress::Wanted {
                deploy.progress = progress.clone();
            }
        })
        .await?;
        if is_done {
            self.tell(deploy).await;
        }
        Ok(())
    }

    /// Another server's engine may answer.
    async fn hand_over(&self, stack: &str, number: u64) -> Result<(), DeployError> {
        tokio::time::sleep(TICK).await;
        let able = able(self.store.state().members());
        let next: Option<&NodeId> = able.iter().find(|id| **id > self.node);
        let next = next.or(able.first()).copied().unwrap_or(self.node);
        let name = |deploy: &mut Deploy| deploy.carrier = next;
        self.change_row(stack, number, name).await
    }

    async fn tell(&self, deploy: &Deploy) {
        for changed in &deploy.changes {
            let event = NewEvent {
                subject: Subject::Service(changed.service.clone()),
                what: changed.text(),
                seen: changed.keys.clone(),
                cause: None,
            };
            let by = Requester::Operator(deploy.operator);
            self.store.add_event(by, event).await;
        }
    }

    /// Notes when all instances have run for a while.
    async fn look(&self, stack: &str, deploy: &Deploy) -> Result<(), DeployError> {
        let services = self.engine.services().await?;
        let all_run = deploy.images.keys().all(|name| {
            let mut services = services.iter();
            services.find(|one| one.name == *name).is_some_and(|one| {
                one.running >= one.desired && one.given_up == 0 && one.update.is_none()
            })
        });
        let is_stable = {
            let mut running = self.running.lock();
            if !all_run {
                running.remove(stack);
                return Ok(());
            }
            let since = running.entry(stack.to_owned()).or_insert_with(clock::now);
            clock::now().duration_since(*since) >= STABLE
        };
        if is_stable {
            self.running.lock().remove(stack);
            let ran = |deploy: &mut Deploy| deploy.ran = true;
            self.change_row(stack, deploy.number, ran).await?;
        }
        Ok(())
    }

    /// Asked before each service is written: this server may have been paused meanwhile.
    fn is_still_mine(&self, stack: &str, number: u64) -> GoOn {
        let (store, me, stack) = (Arc::clone(&self.store), self.node, stack.to_owned());
        Arc::new(move || {
            let (store, stack) = (Arc::clone(&store), stack.clone());
            async move {
                if store.linearize().await.is_err() {
                    return false;
                }
                let read = DEPLOYS.named(&stack).read_or_default(&store.state());
                let (history, _) = read.unwrap_or_default();
                history.deploys.last().is_some_and(|last| {
                    (last.number, last.carrier) == (number, me) && last.progress == Progress::Wanted
                })
            }
            .boxed()
        })
    }
}
