//! Named background tasks, level-triggered loops, shutdown, back-off, the clock, and limits on the resources that peers
//! may use.
//!
//! All other code must spawn tasks and read the time through this module, and a lint enforces that. [`Shutdown`] is
//! passed down as a value. A critical task that ends early is reported by name.

pub mod clock;

mod accept;
mod backoff;
mod batches;
mod chain;
mod connection_limits;
mod latch;
mod listener_set;
mod looper;
mod peer_log;
mod repeated_log;
mod set;
mod shared_call;
mod shares;
pub mod spawn;

pub use accept::{AcceptLoop, next_connection};
pub use backoff::Backoff;
pub use batches::Batches;
pub use chain::{BoxError, Chain};
pub use connection_limits::{ConnectionLimits, Place};
pub use latch::{Ready, Shutdown};
pub use listener_set::ListenerSet;
pub use looper::{Looper, Next, Retry, Round, RoundResult};
pub use peer_log::PeerLog;
pub use repeated_log::RepeatedLog;
pub use set::{Outcome, TaskFailure, Tasks};
pub use shared_call::SharedCall;
pub use shares::{Share, Shares};
pub use spawn::{AbortOnDrop, TaskEnd, TaskHandle, block_on, spawn};

/// For tests: awaits `future`, and panics after 10 s.
#[cfg(test)]
async fn soon<F: Future>(future: F) -> F::Output {
    let limit = std::time::Duration::from_secs(10);
    tokio::time::timeout(limit, future)
        .await
        .expect("timed out")
}
