//! Load balancing: chooses which of a site's tasks receives a request.
//!
//! Load balancing is round-robin over the tasks on all nodes, with a separate counter for each site.

use std::fmt;
use std::net::SocketAddr;
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;

use swarmer_core::model::NodeId;
use swarmer_runtime::task::clock;

/// How long round-robin skips a task to which a connection has failed.
const SKIP_FAILED: Duration = Duration::from_secs(2);

/// A destination for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Target {
    /// A task on this node.
    Here(SocketAddr),
    /// A task on another node.
    There(NodeId, TaskId),
}

/// Identifies a task without revealing its address. The ID is the same on all nodes and after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TaskId(u64);

impl TaskId {
    /// The ID of a task that listens on several ports is the same for all of them.
    pub(crate) fn of(node: Option<NodeId>, address: SocketAddr) -> Self {
        let node = node.map_or_default(|node| node.to_string());
        // Only backends on the loopback interface share an IP address.
        if address.ip().is_loopback() {
            Self::hash_of(&format!("{node} {address}"))
        } else {
            Self::hash_of(&format!("{node} {}", address.ip()))
        }
    }

    fn hash_of(text: &str) -> Self {
        let hash = digest(&SHA256, text.as_bytes());
        let first = hash.as_ref().first_chunk().copied();
        Self(u64::from_be_bytes(first.unwrap_or_default()))
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for TaskId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// The tasks of one site on all nodes. Clones share the round-robin counter.
#[derive(Clone, Default)]
pub(crate) struct Balancer {
    pub(crate) tasks: Vec<(TaskId, Target)>,
    counter: Arc<AtomicUsize>,
    /// The targets that are skipped, and until when. The flag saves requests the lock while there are none.
    failed: Arc<(AtomicBool, Mutex<Skipped>)>,
}

type Skipped = Vec<(Target, Instant)>;

impl Balancer {
    /// Returns the preferred task if it still receives requests, and otherwise the next one.
    pub(crate) fn choose(&self, preferred: Option<TaskId>) -> Option<Target> {
        let preferred = preferred.and_then(|id| self.target(id));
        let mut candidates = self.tasks.iter().filter_map(|_| self.next());
        preferred
            .or_else(|| candidates.find(|target| !self.is_skipped(*target)))
            .or_else(|| self.next())
    }

    fn next(&self) -> Option<Target> {
        let number = self.counter.fetch_add(1, Ordering::Relaxed);
        let (_, target) = self.tasks.get(number.checked_rem(self.tasks.len())?)?;
        Some(*target)
    }

    /// Records that a connection to the target has failed.
    pub(crate) fn skip(&self, target: Target) {
        let mut skipped = self.failed.1.lock();
        skipped.retain(|(failed, _)| *failed != target);
        skipped.push((target, clock::now() + SKIP_FAILED));
        self.failed.0.store(true, Ordering::Relaxed);
    }

    fn is_skipped(&self, target: Target) -> bool {
        if !self.failed.0.load(Ordering::Relaxed) {
            return false;
        }
        let mut skipped = self.failed.1.lock();
        let now = clock::now();
        skipped.retain(|(_, until)| *until > now);
        self.failed.0.store(!skipped.is_empty(), Ordering::Relaxed);
        skipped.iter().any(|(failed, _)| *failed == target)
    }

    pub(crate) fn target(&self, id: TaskId) -> Option<Target> {
        let found = self.tasks.iter().find(|(task_id, _)| *task_id == id);
        found.map(|(_, target)| *target)
    }

    /// Returns every target once, in the order in which to try them, starting at `first`.
    pub(crate) fn starting_at(&self, first: Option<Target>) -> Vec<Target> {
        let mut all: Vec<Target> = self.tasks.iter().map(|(_, target)| *target).collect();
        let first = all.iter().position(|target| Some(*target) == first);
        all.rotate_left(first.unwrap_or_default());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_task_gets_its_share_unless_it_is_skipped() {
        let address = "172.18.0.3:80".parse().unwrap();
        let node = NodeId::from_u128(2);
        let here = (TaskId::of(None, address), Target::Here(address));
        let remote = TaskId::of(Some(node), address);
        let there = (remote, Target::There(node, remote));
        let balancer = Balancer {
            tasks: vec![here, there],
            ..Balancer::default()
        };
        let chosen: Vec<Target> = (0..6).filter_map(|_| balancer.choose(None)).collect();
        let count = |target| {
            chosen
                .iter()
                .filter(|candidate| **candidate == target)
                .count()
        };
        assert_eq!((count(here.1), count(there.1)), (3, 3));
        assert_eq!(balancer.starting_at(Some(there.1)), [there.1, here.1]);
        assert!((0..3).all(|_| balancer.choose(Some(here.0)) == Some(here.1)));
        balancer.skip(there.1);
        assert!((0..3).all(|_| balancer.choose(None) == Some(here.1)));
        balancer.skip(here.1);
        assert!(balancer.choose(None).is_some());
        assert_eq!(Balancer::default().choose(Some(here.0)), None);
    }

    #[test]
    fn a_task_id_depends_on_the_node_and_the_address_but_not_on_the_port() {
        let id = |node, address: &str| {
            TaskId::of(Some(NodeId::from_u128(node)), address.parse().unwrap())
        };
        let first = id(1, "172.18.0.3:80");
        assert_eq!(first, id(1, "172.18.0.3:9000"));
        assert_ne!(first, id(1, "172.18.0.4:80"));
        assert_ne!(first, id(2, "172.18.0.3:80"));
        assert_eq!(first.to_string().parse(), Ok(first));
    }
}
