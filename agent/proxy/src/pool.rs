//! The connection pool: keeps idle keep-alive connections to tasks for reuse.
//!
//! Without a connection pool, a busy service would exhaust the ephemeral ports, because each closed connection
//! occupies its port for a minute.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::idle_timeout::MayIdle;
use crate::load_balancing::Target;
use crate::retry::Body;
use swarmer_runtime::task::clock;

/// Servers keep a connection for at least two seconds.
const LONGEST: Duration = Duration::from_secs(1);
/// For one task.
const MOST: usize = 64;

pub(crate) struct Connection {
    pub(crate) sender: SendRequest<Body>,
    pub(crate) silent: MayIdle,
}

/// Where a connection leads: a service's id, and its task or the node that has it.
pub(crate) type To = (String, Target);

#[derive(Default)]
pub(crate) struct ConnectionPool(Mutex<HashMap<To, Vec<(Connection, Instant)>>>);

impl ConnectionPool {
    pub(crate) fn take(&self, to: &To) -> Option<Connection> {
        let mut all = self.0.lock();
        let idle = all.get_mut(to)?;
        idle.retain(is_open);
        let ready = idle.iter().rposition(|(one, _)| one.sender.is_ready());
        Some(idle.swap_remove(ready?).0)
    }

    /// It may still be busy with the rest of its answer.
    pub(crate) fn put(&self, to: To, connection: Connection) {
        let mut all = self.0.lock();
        let idle = all.entry(to).or_default();
        if idle.len() < MOST {
            idle.push((connection, Instant::from_std(clock::now())));
        }
    }

    /// Closes those that nobody has used.
    pub(crate) async fn clean(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LONGEST).await;
            self.0.lock().retain(|_, idle| {
                idle.retain(is_open);
                !idle.is_empty()
            });
        }
    }
}

fn is_open((connection, since): &(Connection, Instant)) -> bool {
    let now = Instant::from_std(clock::now());
    now.duration_since(*since) < LONGEST && !connection.sender.is_closed()
}
