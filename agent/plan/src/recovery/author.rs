//! Whether a recovery was made by a server that had already been removed (safety.md, "Recovery").

use swarmer_core::model::{Change, Event};
use swarmer_core::state::epoch::Recovery;

/// What a node's own history says about the server that made a recovery.
#[derive(Clone, Debug)]
pub struct AuthorStatus<'a> {
    /// Whether an earlier recovery has removed that server.
    pub is_former: bool,
    /// Whether this node's state lists that server as removed.
    pub is_fenced: bool,
    /// The Raft index of this node's state.
    pub index: u64,
    /// Whether this node's history has had a leader in the last seconds.
    pub is_working: bool,
    /// The cluster's events, which only servers have.
    pub events: Option<Vec<&'a Event>>,
}

/// Whether the recovering server had been removed from this node's cluster before it made the recovery. Old servers
/// with a quorum also remove it afterwards, because it no longer answers them. That removal does not count.
pub fn has_removed_author(recovery: &Recovery, author: &AuthorStatus<'_>) -> bool {
    if author.is_former {
        return true;
    }
    // In the recovery's own history, the recovering server may have left since.
    if !author.is_fenced || author.index >= recovery.epoch.first_index() {
        return false;
    }
    // A worker cannot know the time of the removal, so it stays with its servers for as long as they work.
    let Some(events) = &author.events else {
        return author.is_working;
    };
    !events.iter().any(|event| {
        matches!(event.change, Change::Removed(_))
            && event.is_about(&recovery.by)
            && event.time > recovery.epoch.time
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use swarmer_core::model::{Author, NodeId, RemovalReason, Subject, UnixMillis};
    use swarmer_core::state::epoch::Epoch;

    use super::*;

    const REMOVED: Change = Change::Removed(RemovalReason::Asked);

    /// A recovery on s1 at the time 100.
    fn recovery() -> Recovery {
        Recovery {
            isolated_from: [].into(),
            epoch: Epoch {
                number: 1,
                time: UnixMillis(100),
                id: 0,
            },
            by: "s1".to_owned(),
            node: NodeId::from_u128(1),
            kept: BTreeMap::new(),
            former: BTreeMap::new(),
        }
    }

    fn fenced(events: Option<Vec<&Event>>) -> AuthorStatus<'_> {
        AuthorStatus {
            is_former: false,
            is_fenced: true,
            index: 7,
            is_working: true,
            events,
        }
    }

    #[test]
    fn a_server_does_not_count_a_removal_after_the_recovery() {
        for (name, change, time, expected) in [
            ("s1", REMOVED, 99, true),
            ("s1", REMOVED, 101, false),
            ("s2", REMOVED, 101, true),
            ("s1", Change::Failed, 101, true),
        ] {
            let event = Event {
                index: 7,
                time: UnixMillis(time),
                subject: Subject::Node(name.to_owned()),
                change,
                by: Author::Leader,
                cause: None,
            };
            let found = has_removed_author(&recovery(), &fenced(Some(vec![&event])));
            assert_eq!(found, expected, "{event:?}");
        }
    }

    #[test]
    fn without_an_event_the_membership_decides() {
        type Edit = fn(&mut AuthorStatus<'_>);
        let cases: [(Edit, bool); 6] = [
            (|_| {}, true),
            (|status| status.is_working = false, false),
            (
                |status| {
                    status.is_working = false;
                    status.events = Some(Vec::new());
                },
                true,
            ),
            (|status| status.is_fenced = false, false),
            (
                |status| status.index = recovery().epoch.first_index(),
                false,
            ),
            (
                |status| {
                    status.is_former = true;
                    status.is_fenced = false;
                },
                true,
            ),
        ];
        for (edit, expected) in cases {
            let mut author = fenced(None);
            edit(&mut author);
            let found = has_removed_author(&recovery(), &author);
            assert_eq!(found, expected, "{author:?}");
        }
    }
}
