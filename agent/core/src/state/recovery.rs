//! Turns a server's state into the first state of a new epoch.

use super::State;
use super::changes::Changes;
use crate::model::{Command, KvEntry, NodeId, Op, RemovalReason, UnixMillis};

impl State {
    /// Begins an epoch at the index `first`: ends all sessions, removes the servers that are not kept, and
    /// applies `records`. `clock` is the time for the events.
    ///
    /// Every key gets a new modify index, so that no client mistakes an index of an earlier epoch for a current one.
    pub(crate) fn begin_epoch(
        &mut self,
        first: u64,
        clock: UnixMillis,
        is_kept: impl Fn(NodeId) -> bool,
        records: Vec<Op>,
    ) {
        self.index = self.index.max(first);
        let entries = self.kv.range("").map(|entry| KvEntry::clone(entry));
        let mut changes = Changes::new(self.index, self.time);
        for entry in entries.collect::<Vec<_>>() {
            self.kv.set(entry, &mut changes);
        }
        let sessions = self.sessions.iter().map(|session| session.id);
        let mut ops = vec![Op::SessionsExpire(sessions.collect())];
        let lost = self.servers().filter(|member| !is_kept(member.id));
        ops.extend(lost.map(|server| Op::MemberRemove(server.id, RemovalReason::Asked)));
        for op in ops.into_iter().chain(records) {
            let command = Command {
                clock,
                ..Command::new(self.time, op)
            };
            self.apply(self.index + 1, &command, &mut Vec::new());
        }
    }
}
