//! Ends sessions whose TTL is over, while this server leads.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_core::model::Op;
use swarmer_plan::leases::sessions::plan;
use swarmer_runtime::task::{Looper, Next, Shutdown};

use super::leader_context::{LeaderContext, LeaderError, unless_deposed};

const TICK: Duration = Duration::from_millis(500);

pub async fn run(context: LeaderContext, shutdown: Shutdown) {
    Looper::new("sessions", TICK, &shutdown)
        .repeat(async move || unless_deposed(expire(&context).await))
        .await;
}

async fn expire(context: &LeaderContext) -> Result<Next, LeaderError> {
    if !context.lead() {
        return Ok(Next::OnTick);
    }
    let state = context.store.state();
    let alive: BTreeSet<_> = state
        .sessions()
        .iter()
        .filter(|session| session.ttl.is_some())
        .map(|session| session.id)
        .collect();
    let over = context.memory.expire_sessions(&alive, |renewed, now| {
        let sessions = state.sessions().iter().map(|session| &**session);
        plan(sessions, renewed, now)
    });
    if !over.is_empty() {
        tracing::info!(sessions = over.len(), "sessions expired");
        context.propose(Op::SessionsExpire(over)).await?;
    }
    Ok(Next::OnTick)
}
