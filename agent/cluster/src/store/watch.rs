//! Wakes whoever waits for changes of a part of the state.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::watched_prefixes::WatchedPrefixes;
use swarmer_core::model::Topic;

/// All waiters, indexed by topic, so that a change visits only the waiters that it wakes.
#[derive(Clone, Default)]
pub struct Watches {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    by_topic: BTreeMap<Topic, HashMap<u64, Arc<Notify>>>,
    prefixes: WatchedPrefixes,
}

static NEXT: AtomicU64 = AtomicU64::new(1);

/// A subscription: wakes when one of its topics changed since it was made or last awaited.
pub struct Watch {
    id: u64,
    topics: Vec<Topic>,
    notify: Arc<Notify>,
    register: Watches,
}

impl Watches {
    pub fn subscribe(&self, topics: Vec<Topic>) -> Watch {
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        let notify = Arc::new(Notify::new());
        let mut inner = self.inner.lock();
        for topic in &topics {
            inner.add(topic, id, &notify);
        }
        drop(inner);
        Watch {
            id,
            topics,
            notify,
            register: self.clone(),
        }
    }

    /// Wakes the watchers of `changed`. `Topic::Key(k)` wakes the watchers of that key and of each
    /// of its prefixes. `Topic::Prefix(p)`, a recursive delete, also wakes those of keys and
    /// prefixes under it.
    pub fn wake(&self, changed: &[Topic]) {
        let inner = self.inner.lock();
        if inner.by_topic.is_empty() {
            return;
        }
        for topic in changed {
            match topic {
                Topic::Key(key) => {
                    inner.wake_exact(topic);
                    inner.wake_prefixes_of(key);
                }
                Topic::Prefix(prefix) => {
                    inner.wake_prefixes_of(prefix);
                    inner.wake_under(prefix);
                }
                other => inner.wake_exact(other),
            }
        }
    }

    pub fn wake_all(&self) {
        let inner = self.inner.lock();
        inner
            .by_topic
            .values()
            .flat_map(HashMap::values)
            .for_each(|waiter| waiter.notify_one());
    }
}

impl Inner {
    fn add(&mut self, topic: &Topic, id: u64, notify: &Arc<Notify>) {
        let waiters = self.by_topic.entry(topic.clone()).or_default();
        if let Topic::Prefix(prefix) = topic
            && waiters.is_empty()
        {
            self.prefixes.add(prefix);
        }
        waiters.insert(id, Arc::clone(notify));
    }

    fn remove(&mut self, topic: &Topic, id: u64) {
        let Some(waiters) = self.by_topic.get_mut(topic) else {
            return;
        };
        waiters.remove(&id);
        if waiters.is_empty() {
            self.by_topic.remove(topic);
            if let Topic::Prefix(prefix) = topic {
                self.prefixes.remove(prefix);
            }
        }
    }

    fn wake_exact(&self, topic: &Topic) {
        if let Some(waiters) = self.by_topic.get(topic) {
            waiters.values().for_each(|waiter| waiter.notify_one());
        }
    }

    fn wake_prefixes_of(&self, key: &str) {
        let watched = self.prefixes.of(key);
        watched.for_each(|prefix| self.wake_exact(&Topic::Prefix(prefix.to_owned())));
    }

    fn wake_under(&self, prefix: &str) {
        let starts = [
            Topic::Key(prefix.to_owned()),
            Topic::Prefix(prefix.to_owned()),
        ];
        for start in starts {
            self.by_topic
                .range(start..)
                .take_while(|(topic, _)| match topic {
                    Topic::Key(text) | Topic::Prefix(text) => text.starts_with(prefix),
                    _ => false,
                })
                .flat_map(|(_, waiters)| waiters.values())
                .for_each(|waiter| waiter.notify_one());
        }
    }
}

impl Watch {
    /// Returns when one of the topics has changed since the subscription or the last return.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut inner = self.register.inner.lock();
        for topic in &self.topics {
            inner.remove(topic, self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use super::*;

    fn woken(watch: &Watch) -> bool {
        watch.changed().now_or_never().is_some()
    }

    #[test]
    fn a_watcher_wakes_only_for_what_it_watches() {
        let watches = Watches::default();
        let key = watches.subscribe(vec![Topic::Key("a/b".into())]);
        let prefix = watches.subscribe(vec![Topic::Prefix("a/".into())]);
        let sibling = watches.subscribe(vec![Topic::Key("a/c".into())]);
        watches.wake(&[Topic::Key("a/b".into())]);
        assert!(woken(&key) && woken(&prefix) && !woken(&sibling));
        assert!(!woken(&key), "one change wakes once");
    }

    #[test]
    fn a_recursive_delete_wakes_watchers_above_and_below() {
        let watches = Watches::default();
        let above = watches.subscribe(vec![Topic::Prefix("a".into())]);
        let below = watches.subscribe(vec![Topic::Prefix("a/b/c/".into())]);
        let key = watches.subscribe(vec![Topic::Key("a/b/x".into())]);
        let other = watches.subscribe(vec![Topic::Prefix("a/c".into())]);
        watches.wake(&[Topic::Prefix("a/b/".into())]);
        assert!(woken(&above) && woken(&below) && woken(&key) && !woken(&other));
    }

    #[test]
    fn a_dropped_watch_leaves_nothing_behind() {
        let watches = Watches::default();
        let prefix = Topic::Prefix("k".into());
        // A duplicate topic counts once.
        let topics = vec![Topic::Sessions, prefix.clone(), prefix];
        drop(watches.subscribe(topics));
        let inner = watches.inner.lock();
        assert!(inner.by_topic.is_empty() && inner.prefixes == WatchedPrefixes::default());
    }

    /// This thread's time in user mode: field 14 of its `stat` file, in ticks of 10 ms.
    fn cpu_time() -> Duration {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        let (_, after_name) = stat.rsplit_once(')').unwrap();
        let ticks = after_name.split_whitespace().nth(11).unwrap();
        Duration::from_millis(10) * ticks.parse::<u32>().unwrap()
    }

    /// Waking holds the lock that every write needs. Looking up each prefix of these keys would take more than a minute
    /// of CPU time. The test measures CPU time, so that a busy machine does not affect the result.
    #[test]
    fn waking_takes_no_longer_than_reading_the_key() {
        let watches = Watches::default();
        let watched = watches.subscribe(vec![Topic::Prefix("a".repeat(59_999))]);
        let _others: Vec<_> = (0..2_000)
            .map(|length| watches.subscribe(vec![Topic::Prefix("a".repeat(length))]))
            .collect();
        let start = cpu_time();
        for number in 0..150 {
            watches.wake(&[Topic::Key(format!("{}{number}", "a".repeat(60_000)))]);
        }
        let took = cpu_time() - start;
        assert!(woken(&watched));
        assert!(took < Duration::from_secs(5), "{took:?}");
    }
}
