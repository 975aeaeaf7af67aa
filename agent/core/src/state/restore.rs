//! Saving and restoring what clients wrote (`swarmer snapshot`). The cluster's identity, members,
//! tokens, secrets and sessions are not part of it.

use super::State;
use super::changes::Changes;
use crate::model::{KvOp, Refusal, Registration, Reply, Saved};

impl State {
    /// Returns the content of a snapshot: the KV entries, and the catalog rows of nodes without an agent.
    #[must_use]
    pub fn saved(&self) -> Saved {
        let nodes = self.catalog.nodes().filter(|node| node.owner.is_none());
        Saved {
            entries: self.kv.range("").map(|entry| (**entry).clone()).collect(),
            registrations: nodes
                .map(|node| Registration {
                    node: (**node).clone(),
                    skip_node_update: false,
                    services: self
                        .catalog
                        .services_of(&node.name)
                        .map(|row| (**row).clone())
                        .collect(),
                    checks: self
                        .catalog
                        .checks_of(&node.name)
                        .map(|row| (**row).clone())
                        .collect(),
                })
                .collect(),
        }
    }

    /// Replaces the clients' data with a snapshot. Locks are not restored, because snapshots contain no sessions.
    pub(super) fn restore(&mut self, saved: &Saved, changes: &mut Changes) -> Reply {
        self.write_kv(
            &KvOp::DeletePrefix {
                prefix: String::new(),
            },
            changes,
        );
        for entry in &saved.entries {
            let key = entry.key.clone();
            let value = entry.value.clone();
            let flags = entry.flags;
            self.write_kv(
                &KvOp::Put {
                    key,
                    value,
                    flags,
                    cas: None,
                },
                changes,
            );
        }
        let replaced: Vec<String> = self
            .catalog
            .nodes()
            .filter(|node| node.owner.is_none())
            .map(|node| node.name.clone())
            .collect();
        for node in replaced {
            self.deregister(&node, None, None, changes);
        }
        for rows in &saved.registrations {
            let taken = self
                .catalog
                .node(&rows.node.name)
                .is_some_and(|row| row.owner.is_some());
            if taken || rows.node.owner.is_some() {
                continue;
            }
            if let Reply::Refused(Refusal::NotInitialised) = self.register(rows, changes) {
                break;
            }
        }
        Reply::Done
    }
}
