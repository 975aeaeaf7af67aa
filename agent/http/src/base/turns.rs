//! Limits how many long lists are rendered concurrently. One list can keep a thread busy for a second, and clients
//! request hundreds at once. Without a limit, nothing else would run on this node, including Raft.

use std::thread::available_parallelism;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::caller::Via;
use super::request::Request;
use swarmer_core::state::State;

/// If the state has fewer bytes than this, every list is short, and only filtered lists need a permit.
const LARGE: u64 = 1024 * 1024;

pub(crate) struct Turns {
    /// Permits for programs on this host and for TLS clients, such as operators.
    own: Semaphore,
    /// Permits for containers and other nodes, so that these clients only delay each other.
    others: Semaphore,
}

impl Turns {
    /// Half of the threads are left for everything else, if there are more than two.
    pub(crate) fn new() -> Self {
        let threads = available_parallelism().map_or(1, usize::from);
        let turns = || Semaphore::new((threads / 4).max(1));
        Self {
            own: turns(),
            others: turns(),
        }
    }

    /// Waits for a permit, or returns `None` if the request needs none. Hold the permit while rendering a list from
    /// `state`, but not while waiting for anything else.
    pub(crate) async fn take(
        &self,
        request: &Request,
        state: &State,
    ) -> Option<SemaphorePermit<'_>> {
        let stored = state.stored();
        let stored = stored.keys.plus(stored.sessions).plus(stored.services);
        if stored.bytes < LARGE && request.query.some("filter").is_none() {
            return None;
        }
        let queue = match request.caller.via {
            Via::Host | Via::Tls | Via::Socket => &self.own,
            Via::Container(_) | Via::Elsewhere | Via::Rpc => &self.others,
        };
        // The semaphore is never closed.
        queue.acquire().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use swarmer_core::config::ContainerAccess;

    #[test]
    fn long_lists_for_containers_wait_for_one_another_only() {
        let turns = Turns {
            own: Semaphore::new(1),
            others: Semaphore::new(1),
        };
        let host = Via::Host;
        let container = Via::Container(ContainerAccess::Read);
        let state = State::default();
        // Returns `Some(true)` for an immediate permit, `Some(false)` if none is needed, and `None` if it must wait.
        let take = |via, uri| {
            let request = Request::get(uri, via).unwrap();
            let turn = turns.take(&request, &state).now_or_never();
            turn.map(|turn| turn.is_some())
        };
        let filtered = "/v1/catalog/nodes?filter=Node==x";
        assert_eq!(take(container, filtered), Some(true));
        let held = turns.others.try_acquire().unwrap();
        assert_eq!(take(container, filtered), None);
        assert_eq!(take(container, "/v1/catalog/nodes"), Some(false));
        assert_eq!(take(host, filtered), Some(true));
        drop(held);
        assert_eq!(take(container, filtered), Some(true));
    }
}
