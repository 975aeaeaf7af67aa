//! Long lists take turns. One can keep a thread busy for a second, and clients ask for hundreds at once:
//! then nothing else would run on this node, raft included.

use std::thread::available_parallelism;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::caller::Via;
use super::request::Request;
use swarmer_core::state::State;

/// In bytes. From less than that, every list is short.
const LARGE: u64 = 1024 * 1024;

pub(crate) struct Turns {
    /// Of programs on this host, and of operators.
    own: Semaphore,
    /// Of containers and other nodes, which only wait for one another.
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

    /// To be held while a list is made from this state, but not while anything else is waited for.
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
        // It is never closed.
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
        let (host, container) = (Via::Host, Via::Container(ContainerAccess::Read));
        let state = State::default();
        // Whether it gets its turn at once; `None`: it needs none.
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
