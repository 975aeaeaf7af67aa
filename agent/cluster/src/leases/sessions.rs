//! Ends sessions whose TTL is over, while this server leads.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_core::model::Op;
use swarmer_plan::leases::sessions::plan;
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown};

use super::leader_context::{LeaderContext, LeaderError, unless_deposed};

const TICK: Duration = Duration::from_millis(500);

struct Sessions {
    context: LeaderContext,
}

pub async fn run(context: LeaderContext, shutdown: Shutdown) {
    Looper::new("sessions", TICK, &shutdown)
        .run(Sessions { context })
        .await;
}

impl Round for Sessions {
    async fn round(&mut self) -> RoundResult {
        unless_deposed(self.look().await)
    }
}

impl Sessions {
    async fn look(&mut self) -> Result<Next, LeaderError> {
        if !self.context.lead() {
            return Ok(Next::OnTick);
        }
        let state = self.context.store.state();
        let with_ttl = state
            .sessions()
            .iter()
            .filter(|session| session.ttl.is_some());
        let alive: BTreeSet<_> = with_ttl.map(|session| session.id).collect();
        let over = self.context.memory.expire_sessions(&alive, |renewed, now| {
            let sessions = state.sessions().iter().map(|session| &**session);
            plan(sessions, renewed, now)
        });
        if !over.is_empty() {
            tracing::info!(sessions = over.len(), "sessions expired");
            self.context.propose(Op::SessionsExpire(over)).await?;
        }
        Ok(Next::OnTick)
    }
}
