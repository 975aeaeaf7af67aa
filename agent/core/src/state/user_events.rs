//! The most recent user events, which clients fire as with `consul event`.

use std::sync::Arc;

use imbl::OrdMap;

use super::State;
use super::changes::Changes;
use crate::model::{Reply, Topic, UserEvent};

/// The number of events that are kept. A Consul agent keeps the same number.
const KEPT: usize = 256;

/// The user events by Raft index.
pub(super) type UserEvents = OrdMap<u64, Arc<UserEvent>>;

impl State {
    /// Iterates over the user events, oldest first.
    pub fn user_events(&self) -> impl DoubleEndedIterator<Item = &Arc<UserEvent>> {
        self.user_events.values()
    }

    pub(super) fn fire(&mut self, event: &UserEvent, changes: &mut Changes) -> Reply {
        let index = changes.index;
        let event = UserEvent {
            index,
            ..event.clone()
        };
        self.user_events.insert(index, event.into());
        if self.user_events.len() > KEPT {
            self.user_events = self.user_events.without_min().1;
        }
        changes.touch(Topic::UserEvents);
        Reply::Index(index)
    }
}
