//! The codes of events, which programs compare instead of the wording, and the times at which they have happened.
//!
//! A reported event has only two texts in Raft, which the previous release must be able to apply. Its code and time
//! therefore precede its evidence, as in `[failure_began 1767225600000] `.

use super::event::{Change, Event, NewEvent};
use crate::model::UnixMillis;

/// A server stopped or resumed answering while there was no leader that could have recorded that.
pub const CONTACT_LOST: &str = "contact_lost";
pub const CONTACT_REGAINED: &str = "contact_regained";
pub const FAILURE_BEGAN: &str = "failure_began";
pub const FAILURE_ENDED: &str = "failure_ended";
pub const FLOATING_IP_MOVED: &str = "floating_ip_moved";
pub const HOST_BOOTED: &str = "host_booted";
pub const SERVICE_FAILS_EVERYWHERE: &str = "service_fails_everywhere";
pub const SERVICE_FAILS_PARTLY: &str = "service_fails_partly";
pub const SERVICE_PASSES: &str = "service_passes";
pub const SERVICE_GONE: &str = "service_gone";
/// Any other reported event.
const REPORTED: &str = "reported";

/// The events that were stored before 0.8.0 have no code. Their texts begin so, apart from a service's name.
const STORED_TEXTS: [(&str, &str); 6] = [
    ("failure began: ", FAILURE_BEGAN),
    ("failure ended: ", FAILURE_ENDED),
    (" fails on all its nodes", SERVICE_FAILS_EVERYWHERE),
    (" fails on some of its nodes", SERVICE_FAILS_PARTLY),
    (" passes again", SERVICE_PASSES),
    (" is not registered any more", SERVICE_GONE),
];

/// What a reported event has besides its sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Details<'e> {
    pub code: &'e str,
    /// When it has happened, if that was before it was recorded.
    pub time: Option<UnixMillis>,
    pub evidence: &'e str,
}

impl<'e> Details<'e> {
    pub(super) fn of(name: &str, what: &str, seen: &'e str) -> Self {
        let tagged = || {
            let (tag, evidence) = seen.strip_prefix('[')?.split_once("] ")?;
            let (code, time) = tag.split_once(' ')?;
            let time =
                Some(time.parse::<UnixMillis>().ok()?).filter(|time| *time > UnixMillis::ZERO);
            Some(Self {
                code,
                time,
                evidence,
            })
        };
        tagged().unwrap_or_else(|| {
            let begins =
                |text: &str| what.starts_with(text) || what.strip_prefix(name) == Some(text);
            let known = STORED_TEXTS.iter().find(|(text, _)| begins(text));
            Self {
                code: known.map_or(REPORTED, |(_, code)| code),
                time: None,
                evidence: seen,
            }
        })
    }
}

impl NewEvent {
    /// `time`: when it has happened, unless that is now.
    #[must_use]
    pub fn with_code(mut self, code: &str, time: Option<UnixMillis>) -> Self {
        self.seen = format!("[{code} {}] {}", time.unwrap_or_default(), self.seen);
        self
    }

    pub fn details(&self) -> Details<'_> {
        Details::of(self.subject.name(), &self.what, &self.seen)
    }
}

impl Event {
    pub fn details(&self) -> Option<Details<'_>> {
        match &self.change {
            Change::Reported { what, seen } => Some(Details::of(self.subject.name(), what, seen)),
            _ => None,
        }
    }

    /// When the event has happened.
    pub fn happened(&self) -> UnixMillis {
        self.details()
            .and_then(|details| details.time)
            .unwrap_or(self.time)
    }

    pub fn code(&self) -> &str {
        match &self.change {
            Change::Joined { .. } => "node_joined",
            Change::Moved { .. } => "node_moved",
            Change::Silent => "node_unreachable",
            Change::SessionsEnded(_) => "sessions_ended",
            Change::Failed => "node_failed",
            Change::Returned { .. } => "node_returned",
            Change::Restarted => "agent_restarted",
            Change::Leaving => "node_leaving",
            Change::Removed(_) => "node_removed",
            Change::TokenCreated { .. } => "token_created",
            Change::TokenRevoked(_) => "token_revoked",
            Change::Expects(_) => "voters_set",
            Change::Limited(..) => "limit_set",
            Change::Restored { .. } => "snapshot_restored",
            Change::Reported { what, seen } => Details::of(self.subject.name(), what, seen).code,
        }
    }
}
