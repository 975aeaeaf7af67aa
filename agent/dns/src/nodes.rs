//! Forwards queries for a cluster's names to its nodes, from a machine without a catalog.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::RwLock;
use tokio::sync::Semaphore;

use super::recurse::{ask, put_id};
use super::stats::Transport;

/// After this long without an answer the next node is asked as well. Nodes answer from memory, so
/// a slow one is probably dead or far away.
const STAGGER: Duration = Duration::from_millis(400);

/// The limit on concurrent queries. Each query needs at least one socket.
const MAX_IN_FLIGHT: usize = 200;

/// The nodes' DNS addresses. The node that answered last is asked first.
#[derive(Debug)]
pub struct Nodes {
    addresses: RwLock<Vec<SocketAddr>>,
    first: AtomicUsize,
    slots: Semaphore,
}

impl Nodes {
    pub fn new(addresses: Vec<SocketAddr>) -> Self {
        Self {
            addresses: RwLock::new(addresses),
            first: AtomicUsize::new(0),
            slots: Semaphore::new(MAX_IN_FLIGHT),
        }
    }

    pub fn replace(&self, addresses: Vec<SocketAddr>) {
        let mut current = self.addresses.write();
        if *current != addresses {
            *current = addresses;
            self.first.store(0, Ordering::Relaxed);
        }
    }

    /// Forwards `query` to one node after the other until one gives a usable answer. The answer has
    /// the client's own id. `question_end`: where the query's question ends.
    pub(super) async fn forward(
        &self,
        query: &[u8],
        question_end: usize,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let _slot = self.slots.try_acquire().ok()?;
        let addresses = self.order();
        let mut waiting = addresses.into_iter();
        let mut asked = FuturesUnordered::new();
        loop {
            if let Some((number, address)) = waiting.next() {
                asked.push(async move {
                    let answer = ask(address, query, question_end, transport).await;
                    (number, address, answer)
                });
            } else if asked.is_empty() {
                return None;
            }
            let more = waiting.len() > 0;
            let answered = tokio::select! {
                answered = asked.next() => answered,
                () = tokio::time::sleep(STAGGER), if more => continue,
            };
            match answered {
                Some((number, _, Ok(mut answer))) => {
                    self.first.store(number, Ordering::Relaxed);
                    put_id(&mut answer, query.get(..2)?);
                    return Some(answer);
                }
                Some((_, node, Err(error))) => {
                    tracing::debug!(%node, %error, "another node did not answer a forwarded DNS query");
                }
                None => {}
            }
        }
    }

    /// All nodes with their numbers, beginning with the one that is asked first.
    fn order(&self) -> Vec<(usize, SocketAddr)> {
        let addresses = self.addresses.read();
        let mut order: Vec<_> = addresses.iter().copied().enumerate().collect();
        if !order.is_empty() {
            let first = self.first.load(Ordering::Relaxed) % order.len();
            order.rotate_left(first);
        }
        order
    }
}
