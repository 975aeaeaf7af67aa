//! The loop with which every server reports a lost quorum, from its own copy of the targets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarmer_core::model::JsonVersion;
use swarmer_plan::alerts::targets::Target;
use swarmer_plan::alerts::{ALERTS, Message, QUORUM_WAIT, QuorumLoss};
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::task::{self, AbortOnDrop, BoxError, Looper, Next, Round, RoundResult, clock};

use super::context::Context;
use super::delivery::Retries;
use super::send::send;

const TICK: Duration = Duration::from_secs(2);
/// The loss is kept on disk, so that its resolution is sent after a restart or `swarmer recover` too.
const FILE: &str = "quorum-alert.json";

pub(crate) struct QuorumWatch {
    context: Context,
    disk: DataDir,
    leaderless_since: Option<Instant>,
    loss: Option<QuorumLoss>,
    senders: BTreeMap<String, AbortOnDrop>,
    /// The targets that have accepted the alert since the last round.
    accepted: Arc<Mutex<BTreeSet<String>>>,
}

impl QuorumWatch {
    pub(crate) async fn run(context: Context, disk: DataDir) {
        let loss = disk
            .read_versioned(FILE, JsonVersion::FIRST)
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the stored alert about a lost quorum");
                None
            });
        let looper = Looper::new("quorum alert", TICK, &context.shutdown);
        let this = Self {
            context,
            disk,
            leaderless_since: None,
            loss,
            senders: BTreeMap::new(),
            accepted: Arc::default(),
        };
        looper.run(this).await;
    }

    /// A failure is only logged, because a full disk must not stop the alert.
    fn save(&self) {
        let Some(loss) = &self.loss else { return };
        if let Err(error) = self.disk.write_versioned(FILE, JsonVersion::FIRST, loss) {
            tracing::warn!(%error, "cannot store the alert about the lost quorum");
        }
    }

    async fn report(&mut self, lasted: Duration) -> Result<(), BoxError> {
        let targets = self.context.targets()?;
        if self.loss.is_none() {
            if targets.targets.is_empty() || clock::unix_millis() < targets.muted_until {
                return Ok(());
            }
            let status = (self.context.status)().await;
            if status.leader.is_some() {
                return Ok(());
            }
            let state = self.context.store.state();
            let alerts = state.get(ALERTS)?;
            self.loss = Some(QuorumLoss::new(&state, &alerts, &status, lasted));
            self.save();
        }
        let Some(loss) = &self.loss else {
            return Ok(());
        };
        for (name, target) in targets.targets {
            if loss.delivered.contains(&name) || self.senders.contains_key(&name) {
                continue;
            }
            let key = self.context.key.clone();
            let message = loss.message.clone();
            let accepted = Arc::clone(&self.accepted);
            let own_name = name.clone();
            let sender = task::spawn("quorum alert", async move {
                deliver(&key, &own_name, &target, &message).await;
                accepted.lock().insert(own_name);
            });
            self.senders.insert(name, sender.abort_on_drop());
        }
        Ok(())
    }

    async fn resolve(&mut self) -> Result<(), BoxError> {
        self.senders.clear();
        let Some(loss) = &self.loss else {
            return Ok(());
        };
        self.context.store.linearize().await?;
        let targets: BTreeSet<String> = self.context.targets()?.targets.into_keys().collect();
        let now = clock::unix_millis();
        self.context
            .edit(|alerts| loss.resolve(alerts, &targets, now))
            .await?;
        self.loss = None;
        Ok(self.disk.remove(FILE)?)
    }
}

/// Returns when the target has accepted the message.
async fn deliver(key: &DataKey, name: &str, target: &Target, message: &Message) {
    let mut retries = Retries::new();
    while let Err(error) = send(key, target, message).await {
        let pause = retries.pause_after(&error);
        tracing::warn!(again_in = ?pause, "cannot report the lost quorum to alert target {name}: {error}");
        tokio::time::sleep(pause).await;
    }
    tracing::info!(
        id = message.id,
        "reported the lost quorum to alert target {name}"
    );
}

impl Round for QuorumWatch {
    async fn round(&mut self) -> RoundResult {
        let accepted = std::mem::take(&mut *self.accepted.lock());
        if let Some(loss) = self.loss.as_mut()
            && !accepted.is_empty()
        {
            loss.delivered.extend(accepted);
            self.save();
        }
        if self.context.store.contact().leader.is_some() {
            self.leaderless_since = None;
            self.resolve().await?;
            return Ok(Next::OnTick);
        }
        let since = *self.leaderless_since.get_or_insert_with(clock::now);
        let lasted = clock::now().saturating_duration_since(since);
        let store = &self.context.store;
        if lasted >= QUORUM_WAIT && !store.is_former(self.context.node) && store.removal().is_none()
        {
            self.report(lasted).await?;
        }
        Ok(Next::OnTick)
    }
}
